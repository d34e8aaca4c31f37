// Presents every case to running programs: to etcd's client port and peer port, and as a server to etcdctl.
package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// patience ends a program that hangs; no verdict waits for it.
const patience = time.Minute

// stricter matches the cases that docs/differences.md lists as refused.
var stricter = regexp.MustCompile("rsa1024|p224|too many comparisons|^PEM: (damaged block|open block|unequal labels|unpadded block) first$")

// moreLenient matches the cases that docs/differences.md lists as accepted.
var moreLenient = regexp.MustCompile("^(CRL: PEM|PEM: byte order mark|PEM: key first)$")

func compare() bool {
	var same, listed, wrong int
	for _, t := range cases {
		_, judged := t.prepare()
		expected := map[string]string{}
		for _, role := range roles {
			expected[role] = t.judge(role, judged)
		}
		// Names would be looked up in the machine's name service.
		found := t.askServer(judged, !strings.Contains(expected["member"], "DNSNames"))
		// etcdctl has no allowed names, and verifies the address that it dials.
		if t.host == "127.0.0.1" && t.allowedCN+t.allowedHost == "" {
			found["server"] = askClient(judged)
		}
		for role, accepted := range sorted(found) {
			if accepted == strings.HasPrefix(expected[role], "ok") {
				same++
			} else if !accepted && stricter.MatchString(t.name) || accepted && moreLenient.MatchString(t.name) {
				listed++
			} else {
				wrong++
				fmt.Printf("%s, as %s: accepted: %v, Go: %s\n", t.name, role, accepted, expected[role])
			}
		}
	}
	fmt.Printf("%d cases: %d verdicts are Go's, %d differ as documented, %d are wrong\n", len(cases), same, listed, wrong)
	return wrong == 0
}

func start(command *exec.Cmd, signal os.Signal) (stop func()) {
	check(command.Start())
	timer := time.AfterFunc(patience, func() {
		command.Process.Kill()
		panic(command.Path + " hangs")
	})
	return func() {
		timer.Stop()
		command.Process.Signal(signal)
	}
}

func (t *testCase) askServer(client *tls.Config, asMember bool) map[string]bool {
	clientURL, peerURL := "https://"+address(1), "https://"+address(2)
	arguments := []string{
		"--data-dir=data", "--unsafe-no-fsync", "--heartbeat-interval=5", "--election-timeout=25",
		"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL, "--listen-peer-urls", peerURL,
		"--initial-advertise-peer-urls", peerURL, "--initial-cluster", "default=" + peerURL,
		"--cert-file=own", "--key-file=own", "--trusted-ca-file=ca",
		"--peer-cert-file=own", "--peer-key-file=own", "--peer-trusted-ca-file=ca",
	}
	for _, side := range []string{"--client", "--peer"} {
		if t.crl != nil {
			arguments = append(arguments, side+"-crl-file=crl")
		}
		if t.allowedHost != "" {
			arguments = append(arguments, side+"-cert-allowed-hostname="+t.allowedHost)
		}
	}
	if t.allowedCN != "" {
		arguments = append(arguments, "--peer-cert-allowed-cn="+t.allowedCN)
	}
	server := exec.Command(*programs+"/kit", append([]string{"exact", "--"}, arguments...)...)
	output := bufio.NewScanner(must(server.StdoutPipe()))
	defer os.RemoveAll("data")
	defer server.Wait()
	defer start(server, os.Interrupt)()
	ready := output.Scan()
	found := map[string]bool{}
	if t.allowedCN == "" { // Only the peer port has a flag for common names.
		found["client"] = ready && answers(clientURL, client)
	}
	if asMember {
		found["member"] = ready && answers(peerURL, client)
	}
	return found
}

func answers(url string, config *tls.Config) bool {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	response, err := client.Get(url + "/version")
	if err == nil {
		response.Body.Close()
	}
	return err == nil
}

func askClient(server *tls.Config) bool {
	server = server.Clone()
	server.NextProtos = []string{"h2"}
	listener := must(tls.Listen("tcp", address(0), server))
	client := exec.Command(*programs+"/etcdctl", "--endpoints=https://"+address(0), "--cacert=ca", "get", "a")
	stop, ended := start(client, os.Kill), make(chan bool)
	go func() {
		client.Wait()
		listener.Close()
		close(ended)
	}()
	connection, err := listener.Accept()
	if err == nil {
		defer connection.Close()
		err = connection.(*tls.Conn).Handshake()
	}
	stop()
	<-ended
	return err == nil
}
