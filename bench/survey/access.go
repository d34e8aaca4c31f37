package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
)

var accessScenes = []scene{
	{name: "tls", play: func(t *trial) { encrypted(t, false) }},
	{name: "mtls", play: func(t *trial) { encrypted(t, true) }},
	{name: "mtls-rsa", play: func(t *trial) { handshakes(t, t.secureMember(rsaKey, true)) }},
	{name: "password", play: passwords},
	{name: "token-simple", play: func(t *trial) { tokens(t, "simple") }},
	{name: "token-rs256", play: func(t *trial) { tokens(t, t.jwt("RS256", rsaKey())) }},
	{name: "token-es256", play: func(t *trial) { tokens(t, t.jwt("ES256", ecdsaKey())) }},
	{name: "roles", play: roles},
}

// All certificates of one kind share their key, because RSA keys are slow to make.
var (
	ecdsaKey = sync.OnceValue(func() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) })
	rsaKey   = sync.OnceValue(func() crypto.Signer { return must(rsa.GenerateKey(rand.Reader, 2048)) })
)

func (t *trial) writePEM(name, kind string, der []byte) string {
	check(os.WriteFile(t.path(name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return t.path(name)
}

func (t *trial) writeKey(key crypto.Signer) string {
	return t.writePEM("key.pem", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
}

// secureMember starts a member with TLS. It leaves ca.pem, key.pem, and user.pem for the name `user`.
func (t *trial) secureMember(newKey func() crypto.Signer, isMutual bool) *client {
	key := newKey()
	issue := func(name string, issuer *x509.Certificate) *x509.Certificate {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		if issuer == nil {
			issuer, template.IsCA, template.KeyUsage = template, true, x509.KeyUsageCertSign
		}
		der := must(x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), key))
		t.writePEM(name+".pem", "CERTIFICATE", der)
		return must(x509.ParseCertificate(der))
	}
	authority := issue("ca", nil)
	issue("server", authority)
	user := issue("user", authority)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(authority)
	flags := []string{"--cert-file=server.pem", "--key-file=" + t.writeKey(key), "--bcrypt-cost=4"}
	if isMutual {
		config.Certificates = []tls.Certificate{{Certificate: [][]byte{user.Raw}, PrivateKey: key}}
		flags = append(flags, "--client-cert-auth", "--trusted-ca-file=ca.pem")
	}
	return t.cluster(cluster{tls: config, flags: flags})
}

func handshakes(t *trial, c *client) {
	n := t.n(300)
	t.row("handshake", n, func() { c.reconnect(n) })
	// Quorate resumes no sessions, on purpose: see SECURITY.md.
	resuming := t.connect(c.address, c.tls.Clone())
	resuming.tls.ClientSessionCache = tls.NewLRUClientSessionCache(8)
	w := resuming.web(false)
	t.row("handshake-resumed", n, func() { each(n, 1, func(int) { w.fetch("/version", nil) }) })
}

func encrypted(t *trial, isMutual bool) {
	c := t.secureMember(ecdsaKey, isMutual)
	handshakes(t, c)
	if isMutual {
		// From here on, the name in the certificate is the user.
		c.addUser("user", "app")
		c.permit("app", "/")
		c.enableAuth()
	}
	putAndGet(t, c, "", t.n(3000), 256, 16)
	putAndGet(t, c, "-1MB", t.n(40), 1_000_000, 4)
	if keys := t.n(40_000); isMutual && t.wants("stream-2.5kB") {
		c.fill("/k/", keys, 2500)
		c.stream(under("/k/"), keys)
		t.row("stream-2.5kB", keys, func() { c.stream(under("/k/"), keys) })
	}
}

func putAndGet(t *trial, c *client, suffix string, n, bytes, clients int) {
	prefix, value := "/v"+suffix+"/", t.value(bytes)
	t.step("put"+suffix, n, func() { each(n, clients, func(i int) { c.put(key(prefix, i), value) }) })
	t.row("get"+suffix, n, func() { each(n, clients, func(i int) { c.get(key(prefix, i)) }) })
}

const password = "only-for-the-survey"

func (c *client) addUser(name, role string) {
	must(c.UserAdd(c.ctx, &pb.AuthUserAddRequest{Name: name, Password: password}))
	c.RoleAdd(c.ctx, &pb.AuthRoleAddRequest{Name: role}) // It may exist.
	must(c.UserGrantRole(c.ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: role}))
}

func (c *client) permit(role, prefix string) {
	permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(prefix), RangeEnd: end(prefix)}
	must(c.RoleGrantPermission(c.ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission}))
}

func (c *client) enableAuth() {
	c.addUser("root", "root")
	must(c.AuthEnable(c.ctx, &pb.AuthEnableRequest{}))
}

func (c *client) token(user string) string {
	return must(c.Authenticate(c.ctx, &pb.AuthenticateRequest{Name: user, Password: password})).Token
}

// login returns a client that shares the connection, and sends a new token.
func (c *client) login(user string) *client {
	as := *c
	as.ctx = metadata.AppendToOutgoingContext(c.t.ctx, "token", c.token(user))
	return &as
}

func passwords(t *trial) {
	c, n := t.member(), t.n(10)
	user := func(i int) string { return fmt.Sprint("user", i) }
	t.step("user-add", n, func() { each(n, 2, func(i int) { c.addUser(user(i), "app") }) })
	c.enableAuth()
	t.step("first-login", n, func() { each(n, 2, func(i int) { c.login(user(i)) }) })
	t.row("second-login", n, func() { each(n, 2, func(i int) { c.login(user(i)) }) })
}

func (t *trial) jwt(method string, key crypto.Signer) string {
	return fmt.Sprintf("jwt,sign-method=%s,priv-key=%s", method, t.writeKey(key))
}

// tokens uses the cheapest password hash, which would otherwise hide the cost of a token.
func tokens(t *trial, kind string) {
	c, n := t.member("--bcrypt-cost=4", "--auth-token="+kind), t.n(200)
	c.addUser("user", "app")
	c.permit("app", "/")
	c.enableAuth()
	users := make([]*client, n)
	t.step("login", n, func() { each(n, 4, func(i int) { users[i] = c.login("user") }) })
	putAndGet(t, users[0], "", 10*n, 256, 16)
	w := c.web(true)
	w.header.Set("Authorization", c.token("user"))
	t.row("json-get", 5*n, func() { each(5*n, 16, func(i int) { w.post("/v3/kv/range", object{"key": key("/v/", i)}) }) })
}

func roles(t *trial) {
	c, n := t.member("--bcrypt-cost=4"), t.n(500)
	c.addUser("wide", "wide")
	c.addUser("many", "app")
	c.enableAuth()
	root := c.login("root")
	name := func(prefix string, i int) string { return string(key(prefix, i)) }
	folder := func(i int) string { return name("/p/", i) + "/" }
	join := func(user, role string) {
		must(root.UserGrantRole(root.ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}
	use := func(user string) {
		as := c.login(user)
		t.row(user+"-get", 4*n, func() { each(4*n, 16, func(i int) { as.list(under(folder(i%n)), 0) }) })
		t.row(user+"-txn-128", n/5, func() {
			each(n/5, 4, func(call int) {
				as.txn(&pb.TxnRequest{Success: several(128, func(i int) *pb.RequestOp { return rangeOp(under(folder((call + i) % n))) })})
			})
		})
	}
	// One user gets a role with many permissions, and then another user gets many roles.
	t.step("wide-grant", n, func() { each(n, 1, func(i int) { root.permit("wide", folder(i)) }) })
	use("wide")
	must(root.UserDelete(root.ctx, &pb.AuthUserDeleteRequest{Name: "wide"}))
	t.step("many-grant", n, func() {
		each(n, 1, func(i int) {
			must(root.RoleAdd(root.ctx, &pb.AuthRoleAddRequest{Name: name("r", i)}))
			root.permit(name("r", i), folder(i))
			join("many", name("r", i))
		})
	})
	use("many")
	must(root.UserDelete(root.ctx, &pb.AuthUserDeleteRequest{Name: "many"}))
	t.step("users-add", n, func() {
		each(n, 1, func(i int) {
			must(root.UserAdd(root.ctx, &pb.AuthUserAddRequest{Name: name("u", i), Options: &authpb.UserAddOptions{NoPassword: true}}))
			join(name("u", i), "app")
		})
	})
	t.row("users-list", n, func() { each(100, 1, func(int) { must(root.UserList(root.ctx, &pb.AuthUserListRequest{})) }) })
	t.row("shared-role-grant", n, func() { each(50, 1, func(i int) { root.permit("app", folder(i)) }) })
	if watchers := 20 * n; t.wants("grant-beside-watchers") {
		// Quorate checks each open watcher again after such a change.
		s := c.login("root").watch(several(watchers, watchKey)...)
		t.row("grant-beside-watchers", watchers, func() { each(20, 1, func(i int) { root.permit("wide", name("/q/", i)) }) })
		s.close()
	}
	t.row("roles-delete", n/5, func() {
		each(n/5, 1, func(i int) { must(root.RoleDelete(root.ctx, &pb.AuthRoleDeleteRequest{Role: name("r", i)})) })
	})
}
