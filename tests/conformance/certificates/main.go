// Generates certificates, and has etcd's own transport package judge them in handshakes on the loopback interface.
//
//	export GOTOOLCHAIN=go$(<../go-version)
//	go run . >../../../net/tls/golden/verdicts.txt    records the verdicts for `cargo test -p tls`
//	go run . -programs DIR                            compares them with those of DIR/etcd and DIR/etcdctl
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
)

var (
	port     = flag.Int("port", 21600, "the first of three ports")
	programs = flag.String("programs", "", "the absolute path of a directory with etcd, etcdctl and kit")
	roles    = []string{"pair", "client", "member", "server"}
	// The parts of an error that depend on the day or on the machine.
	unstable = regexp.MustCompile(`current time \S+ | \(lookup .*`)
)

func address(offset int) string { return fmt.Sprint("127.0.0.1:", *port+offset) }

func main() {
	flag.Parse()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no name servers")
	}}
	for _, group := range []func(){
		rulesForEveryPlace, encodings, algorithms, hostNames, nameConstraints, policyChains, chainShapes, revocations,
		pemForms, keyForms,
	} {
		group()
	}
	directory := must(os.MkdirTemp("", "certificates"))
	check(os.Chdir(directory))
	write("own", block("CERTIFICATE", newCert("own", 1, nil).der())+block("PRIVATE KEY", pkcs8("own")))
	status := 0
	if *programs == "" {
		record()
	} else if !compare() {
		status = 1
	}
	check(os.RemoveAll(directory))
	os.Exit(status)
}

func write(path, content string) { check(os.WriteFile(path, []byte(content), 0o600)) }

// prepare writes the files of a case, and returns the DER in them and the configuration of the side that is judged.
func (t *testCase) prepare() (map[string][][]byte, *tls.Config) {
	signer := cmp.Or(t.key, t.leaf.key)
	ders := map[string][][]byte{"key": {pkcs8(signer)}}
	write("key", block("PRIVATE KEY", pkcs8(signer)))
	write("crl", string(t.crl))
	for file, certs := range map[string][]*cert{"ca": t.trusted, "cert": t.sent} {
		content := ""
		for _, c := range certs {
			der := c.der()
			ders[file], content = append(ders[file], der), content+block("CERTIFICATE", der)
		}
		write(file, content)
	}
	for file, content := range t.files {
		write(file, content)
	}
	pair := &tls.Certificate{Certificate: ders["cert"], PrivateKey: key(signer)}
	return ders, &tls.Config{
		InsecureSkipVerify:   true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil },
	}
}

// judge returns an error text, or "ok" and, if it is not "leaf", a client's common name.
func (t *testCase) judge(role string, judged *tls.Config) string {
	info := transport.TLSInfo{
		CertFile: "own", KeyFile: "own", TrustedCAFile: "ca", ServerName: t.host, SkipClientSANVerify: role == "client",
		AllowedCNs: strings.Fields(t.allowedCN), AllowedHostnames: strings.Fields(t.allowedHost),
	}
	if t.crl != nil {
		info.CRLFile = "crl"
	}
	user, err := "leaf", error(nil)
	switch role {
	case "pair":
		_, err = tlsutil.NewCert("cert", "key", nil)
	case "server":
		err = connect(info, judged)
	default:
		user, err = accept(info, judged)
	}
	if err != nil {
		return unstable.ReplaceAllString(err.Error(), "")
	} else if user != "leaf" {
		return "ok " + strconv.Quote(user)
	}
	return "ok"
}

func drain(connection net.Conn, err error) {
	if err == nil {
		io.Copy(io.Discard, connection)
		connection.Close()
	}
}

func connect(info transport.TLSInfo, server *tls.Config) error {
	config, err := info.ClientConfig()
	if err != nil {
		return err
	}
	listener := must(tls.Listen("tcp", address(0), server))
	defer listener.Close()
	go func() { drain(listener.Accept()) }()
	connection, err := tls.Dial("tcp", address(0), config)
	if err == nil {
		connection.Close()
	}
	return err
}

func accept(info transport.TLSInfo, client *tls.Config) (user string, err error) {
	if _, err := info.ServerConfig(); err != nil {
		return "", err
	}
	done := make(chan error, 1)
	info.HandshakeFailure = func(_ *tls.Conn, err error) { done <- err }
	listener := must(transport.NewListener(address(0), "https", &info))
	defer listener.Close()
	go func() { drain(tls.Dial("tcp", address(0), client)) }()
	go func() {
		if connection, _ := listener.Accept(); connection != nil {
			user = connection.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName
			connection.Close()
			done <- nil
		}
	}()
	err = <-done
	return user, err
}

func record() {
	fmt.Printf(`# Verdicts of etcd's client/pkg v3.7.4 with %s. All keys are test data.
# cd tests/conformance/certificates && go run . >../../../net/tls/golden/verdicts.txt
# "der" numbers a certificate or key. "cert" is sent, "key" signs, "ca" is trusted; "…-file" gives a file literally.
# Verdicts: "pair" loads cert and key; "client", "member" and "server" are the roles in which they are presented.
`, runtime.Version())
	numbers := map[string]int{}
	for _, t := range cases {
		ders, judged := t.prepare()
		fmt.Println("\ncase", t.name)
		for file, list := range sorted(ders) {
			for _, der := range list {
				if numbers[string(der)] == 0 {
					numbers[string(der)] = len(numbers) + 1
					fmt.Println("der", len(numbers), base64.StdEncoding.EncodeToString(der))
				}
				file += fmt.Sprint(" ", numbers[string(der)])
			}
			fmt.Println(file)
		}
		for file, content := range sorted(t.files) {
			fmt.Printf("%s-file %+q\n", file, content)
		}
		if t.crl != nil {
			fmt.Printf("crl-file %+q\n", t.crl)
		}
		for field, value := range sorted(map[string]string{"host": t.host, "allowed-cn": t.allowedCN, "allowed-host": t.allowedHost}) {
			if value != "" && field+value != "host127.0.0.1" {
				fmt.Println(field, value)
			}
		}
		byVerdict := map[string][]string{}
		for _, role := range roles {
			verdict := strings.ReplaceAll(t.judge(role, judged), "\x00", `\x00`)
			byVerdict[verdict] = append(byVerdict[verdict], role)
		}
		for verdict, roles := range sorted(byVerdict) {
			fmt.Println(strings.Join(roles, ","), verdict)
		}
	}
}
