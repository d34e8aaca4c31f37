// The cases. Each changes a valid chain of leaf, intermediate and root.
package main

import (
	"bytes"
	"crypto"
	"fmt"
	"maps"
	"slices"
	"strings"
)

type testCase struct {
	name                         string
	leaf, mid, root              *cert
	sent, trusted                []*cert
	key                          string // signs the handshake; the leaf's unless set
	host, allowedCN, allowedHost string
	crl                          []byte
	files                        map[string]string // replaces the files "ca", "cert" and "key"
}

var cases []*testCase

func add(format string, arguments ...any) *testCase {
	t := &testCase{name: fmt.Sprintf(format, arguments...), host: "127.0.0.1"}
	t.root = newCert("root", 1, nil, isCA)
	t.mid = newCert("mid", 2, t.root, isCA)
	t.leaf = newCert("leaf", 3, t.mid, names("ip:127.0.0.1"))
	t.sent, t.trusted = []*cert{t.leaf, t.mid}, []*cert{t.root}
	cases = append(cases, t)
	return t
}

func (t *testCase) at(place string) *cert {
	return map[string]*cert{"leaf": t.leaf, "intermediate": t.mid, "root": t.root}[place]
}

// deepen inserts another intermediate above the leaf.
func (t *testCase) deepen(subject string) *cert {
	t.leaf.parent = newCert(subject, 4, t.leaf.parent, isCA)
	t.sent = append(t.sent, t.leaf.parent)
	return t.leaf.parent
}

func sorted[T any](table map[string]T) func(func(string, T) bool) {
	return func(yield func(string, T) bool) {
		for _, name := range slices.Sorted(maps.Keys(table)) {
			yield(name, table[name])
		}
	}
}

func vary(places string, table map[string]change) {
	for name, change := range sorted(table) {
		for _, place := range strings.Fields(places) {
			add("%s: %s", place, name).at(place).with(change)
		}
	}
}

const serverAuth, clientAuth, anyPolicy = "1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2", "2.5.29.32.0"

var isCA, expired = set("19", true, seq(yes)), until(0x17, "210101000000Z")

func names(words string) change           { return set("17", false, seq(each(words, generalName)...)) }
func usages(ids string) change            { return set("37", false, seq(each(ids, oid)...)) }
func since(tag byte, s string) change     { return func(c *cert) { c.notBefore = text(tag, s) } }
func until(tag byte, s string) change     { return func(c *cert) { c.notAfter = text(tag, s) } }
func subject(sets ...[]byte) change       { return func(c *cert) { c.subject = seq(sets...) } }
func serial(s string) change              { return func(c *cert) { c.serial = text(2, s) } }
func withKey(name string) change          { return func(c *cert) { c.key = name } }
func spki(id, key []byte) change          { return func(c *cert) { c.spki = seq(id, bits(key)) } }
func damage(f func([]byte) []byte) change { return func(c *cert) { c.damage = f } }

func policies(ids string) change {
	return set("32", true, seq(each(ids, func(id string) []byte { return seq(oid(id)) })...))
}

func subtrees(tag byte, words string) []byte {
	return tlv(tag, each(words, func(word string) []byte { return seq(generalName(word)) })...)
}

func rulesForEveryPlace() {
	add("valid")
	vary("leaf intermediate root", map[string]change{
		"version 1":                  func(c *cert) { c.version, c.extensions = 1, nil },
		"version 2 with extensions":  func(c *cert) { c.version = 2 },
		"version 4":                  func(c *cert) { c.version = 4 },
		"expired":                    expired,
		"not yet valid":              since(0x18, "90000101000000Z"),
		"CA:FALSE":                   set("19", true, seq()),
		"CA:TRUE, not critical":      set("19", false, seq(yes)),
		"no basic constraints":       set("19", false, nil),
		"path length 0":              set("19", true, seq(yes, integer(0))),
		"path length 1":              set("19", true, seq(yes, integer(1))),
		"usage digitalSignature":     set("15", true, text(3, "\x07\x80")),
		"usage keyCertSign":          set("15", true, text(3, "\x02\x04")),
		"usage decipherOnly":         set("15", false, text(3, "\x07\x00\x80")),
		"usage empty":                set("15", true, bits(nil)),
		"for servers":                usages(serverAuth),
		"for clients":                usages(clientAuth),
		"for both":                   usages(serverAuth + " " + clientAuth),
		"for any":                    usages("2.5.29.37.0"),
		"for something else":         usages("1.2.3 2.16.840.1.113730.4.1"),
		"extended usage empty":       usages(""),
		"critical policies":          policies("1.2.3 2.25.123456789012345678901234567890"),
		"unknown extension":          set("1.2.3", false, null),
		"unknown critical extension": set("1.2.3", true, null),
		"negative serial":            serial("\xff"),
		"signed by another key":      func(c *cert) { c.signer = "other" },
		"empty subject":              subject(),
		"requires a policy":          set("36", true, seq(text(0x80, "\x00"))),
		"permits another network":    set("30", true, seq(subtrees(0xa0, "net:10.0.0.0/255.0.0.0"))),
	})
}

func encodings() {
	const infoAccess = "1.3.6.1.5.5.7.1.1"
	uri := generalName("uri:http://a.test")
	vary("leaf", map[string]change{
		"serial 0":                    serial("\x00"),
		"serial of 30 bytes":          serial(strings.Repeat("a", 30)),
		"padded serial":               serial("\x00\x01"),
		"unique IDs":                  func(c *cert) { c.uniqueIDs = append(text(0x81, "\x00a"), text(0x82, "\x00b")...) },
		"extension twice":             func(c *cert) { c.extensions = append(c.extensions, c.extensions...) },
		"extension with a huge OID":   set("1.2.2147483648", false, null),
		"issuer in another encoding":  func(c *cert) { c.issuer = seq(commonName(19, "mid")) },
		"trailing data":               damage(func(der []byte) []byte { return append(der, 0) }),
		"truncated":                   damage(func(der []byte) []byte { return der[:99] }),
		"padded length":               damage(func(der []byte) []byte { return append([]byte{0x30, 0x82, 0}, der[2:]...) }),
		"two algorithms":              damage(func(der []byte) []byte { return bytes.Replace(der, []byte("+ep"), []byte("+eq"), 1) }),
		"negative path length":        set("19", true, seq(yes, integer(-1))),
		"explicit CA:FALSE":           set("19", true, seq(text(1, "\x00"))),
		"boolean 1":                   set("19", true, seq(text(1, "\x01"))),
		"unused bits set":             set("15", true, text(3, "\x07\x81")),
		"critical subject key ID":     set("14", true, text(4, "a")),
		"critical authority key ID":   set("35", true, seq(text(0x80, "a"))),
		"info access":                 set(infoAccess, false, seq(seq(oid("1.2.3"), uri))),
		"critical info access":        set(infoAccess, true, seq()),
		"critical distribution point": set("31", true, seq(seq(tlv(0xa0, tlv(0xa0, uri))))),
		"critical names":              set("17", true, seq(generalName("ip:127.0.0.1"), generalName("dir:a"))),
		"critical unknown names":      set("17", true, seq(generalName("dir:a"))),
		"policy twice":                policies("1.2.3 1.2.3"),
		"empty name constraints":      set("30", false, seq()),
		"two common names":            subject(commonName(12, "first"), commonName(12, "last")),
		"expired in 1950":             until(0x17, "500101000000Z"),
	})
	for _, id := range strings.Fields("14 15 17 19 30 31 32 33 35 36 37 54 " + infoAccess) {
		add("malformed extension %s", id).leaf.with(set(id, false, null))
	}
	for _, date := range strings.Fields(`500101000000Z 2001010000Z 200101000000+0130 200101000000-0000 200101000000
		200230000000Z 200101000060Z 20200229000000Z 20200101000000.5Z 20200101000000-0800`) {
		add("UTCTime %s", date).leaf.with(since(0x17, date))
		add("GeneralizedTime %s", date).leaf.with(since(0x18, date))
	}
	// The first byte is the tag.
	for _, s := range []string{
		"\x0cjürgen", "\x0c\xff", "\x0croot\x00x", "\x13a*&b", "\x13a_b", "\x14root", "\x14j\xfcrgen", "\x16a@b", "\x16\xfc",
		"\x1212 3", "\x12a", "\x1e\x00j\x00\xfc\x4e\x2d", "\x1e\x00a\x00\x00", "\x1e\x00a\x00", "\x1e\xd8\x3d\xde\x00",
		"\x1e\xff\xfe", "\x1c\x00\x00\x00a", "\x1aa",
	} {
		add("common name %+q", s).leaf.with(subject(commonName(s[0], s[1:])))
	}
}

func algorithms() {
	for _, name := range strings.Fields("p224 p256 p384 p521 rsa1024 rsa2048 rsa4096") {
		if name != "p224" { // TLS has no signature scheme for it.
			add("leaf with %s", name).leaf.key = name
		}
		add("root with %s", name).root.key = name
	}
	for _, name := range strings.Fields("p256 p384 p521 rsa2048") {
		for _, hash := range []crypto.Hash{crypto.SHA1, crypto.SHA224, crypto.SHA384, crypto.SHA512} {
			t := add("signed by %s with %s", name, hash)
			t.mid.key, t.leaf.hash = name, hash
		}
		t := add("damaged signature of %s", name)
		t.mid.key, t.leaf.damage = name, func(der []byte) []byte { der[len(der)-1]++; return der }
	}
	for _, with := range []cert{{hash: crypto.MD5}, {hash: crypto.SHA256, pssSalt: 32}, {hash: crypto.SHA256, pssSalt: 20},
		{hash: crypto.SHA384, pssSalt: 48}, {hash: crypto.SHA512, pssSalt: 64}} {
		t := add("signed by rsa2048 with %s, salt %d", with.hash, with.pssSalt)
		t.mid.key, t.leaf.hash, t.leaf.pssSalt = "rsa2048", with.hash, with.pssSalt
	}
	add("root self-signed with SHA-1").root.with(withKey("p256")).hash = crypto.SHA1
	add("handshake signed by another key").key = "other"
	rsa, ec := oid("1.2.840.113549.1.1.1"), oid("1.2.840.10045.2.1")
	vary("intermediate", map[string]change{
		"RSA of 8193 bits": spki(seq(rsa, null), seq(text(2, strings.Repeat("\x01", 1025)), integer(3))),
		"RSA without NULL": spki(seq(rsa), nil),
		"secp256k1":        spki(seq(ec, oid("1.3.132.0.10")), nil),
		"compressed point": spki(seq(ec, oid("1.2.840.10045.3.1.7")), bytes.Repeat([]byte{2}, 33)),
		"Ed448":            spki(seq(oid("1.3.101.113")), nil),
		"short Ed25519":    spki(seq(oid("1.3.101.112")), nil),
	})
}

func hostNames() {
	for words, hosts := range sorted(map[string]string{
		"dns:*.internal":        "a.internal A.INTERNAL a.internal. internal a.b.internal a_b.internal 127.0.0.1",
		"dns:A.test dns:b.test": "a.test b.test. c.test",
		"dns:a.test.":           "a.test a.test.",
		"dns:* dns:a*.test dns:a.*.test dns:*.*.test":     "a ab.test a.b.test",
		"dns: dns:-x dns:a..b dns:a.test:2379 dns:a.test": "a.test",
		"dns:a.test\x00.b.test":                           "a.test",
		"dns:ü.test":                                      "a.test",
		"dns:10.0.0.1":                                    "10.0.0.1",
		"ip:10.0.0.1 ip:::1":                              "10.0.0.1 ::1 10.0.0.2 leaf",
		"ip:::ffff:127.0.0.1":                             "127.0.0.1",
		"ip:10.0.0.1 dns:a.test":                          "a.test",
		"rawip:abc":                                       "a.test",
		"uri:spiffe://a.test/x email:a.test":              "a.test",
		"uri:http://a..test":                              "a.test",
		"uri::":                                           "a.test",
		"":                                                "leaf",
	}) {
		for _, host := range strings.Fields(hosts) {
			t := add("names %+q for %s", words, host)
			t.host = host
			t.leaf.with(names(words))
		}
	}
	t := add("host in the common name")
	t.host, t.leaf.extensions = "leaf", nil
	add("100 addresses").leaf.with(names(strings.Repeat("ip:10.0.0.1 ", 100)))
	for _, host := range strings.Fields("a.internal *.internal -a.internal a.b.internal [127.0.0.1] leaf a.internal:2379") {
		t := add("allowed host %s", host)
		t.allowedHost = host
		t.leaf.with(names("ip:127.0.0.1 dns:*.internal"))
	}
	for _, name := range strings.Fields("jürgen Jürgen mid") {
		t := add("allowed common name %s", name)
		t.allowedCN = name
		t.leaf.with(subject(commonName(20, "j\xfcrgen")))
	}
}

func nameConstraints() {
	for constraint, words := range sorted(map[string]string{
		"dns:a.test":                "dns:A.test dns:x.a.test dns:xa.test dns:*.test dns:*.a.test dns:a.test. uri:urn:a email:a",
		"dns:.a.test":               "dns:a.test dns:x.a.test",
		"dns:b.test dns:a.test":     "dns:a.test",
		"dns:":                      "dns:a.test",
		"dns:.":                     "dns:a.test",
		"net:127.0.0.0/255.128.0.0": "ip:127.127.0.1 ip:127.128.0.1 ip:::1 ip:::ffff:127.0.0.1",
		"net:fd00::/ff00::":         "ip:fd00::1 ip:fe00::1",
		"net:127.0.0.0/255.0.255.0": "dns:a.test",
		"rawip:abc":                 "dns:a.test",
		"uri:a.test":                "uri:s://a.test:1/x uri:s://x.a.test uri:s://a.test@b.test uri:s://10.0.0.1 uri:s://[::1]",
		"uri:10.0.0.1":              "dns:a.test",
		"email:a.test":              "email:u@a.test email:u@b.test email:u..v@a.test",
		"email:u@a.test":            `email:u@A.test email:U@a.test email:"u"@a.test email:\u@a.test`,
		"dir:a":                     "dns:a.test",
	}) {
		for _, word := range strings.Fields(words) {
			for verb, tag := range sorted(map[string]byte{"permits": 0xa0, "excludes": 0xa1}) {
				t := add("root %s %s, leaf has %s", verb, constraint, word)
				t.root.with(set("30", true, seq(subtrees(tag, constraint))))
				t.leaf.with(names("ip:127.0.0.1 " + word))
			}
		}
	}
	add("unknown constraint, not critical").root.with(set("30", false, seq(subtrees(0xa0, "dir:a"))))
	t := add("intermediate has an excluded name")
	t.root.with(set("30", false, seq(subtrees(0xa0, "dns:test"), subtrees(0xa1, "dns:a.test"))))
	t.mid.with(names("dns:a.test"))
	t = add("too many comparisons")
	t.root.with(set("30", false, seq(subtrees(0xa0, strings.Repeat("dns: ", 700)))))
	t.leaf.with(names("ip:127.0.0.1" + strings.Repeat(" dns:", 1500)))
}

func policyChains() {
	explicit := func(skip string, more ...byte) change { return set("36", true, seq(text(0x80, skip), more)) }
	mapping := func(from, to string) change { return set("33", true, seq(seq(oid(from), oid(to)))) }
	for upper, above := range sorted(map[string][]change{
		"one":           {policies("1.2.1"), explicit("\x00")},
		"one after 2":   {policies("1.2.1"), explicit("\x02")},
		"one after 3":   {policies("1.2.1"), explicit("\x03")},
		"any":           {policies(anyPolicy), explicit("\x00")},
		"any once more": {policies(anyPolicy), explicit("\x00"), set("54", true, integer(1))},
		"no mapping":    {policies(anyPolicy), explicit("\x00", 0x81, 1, 0)},
	}) {
		for lower, below := range sorted(map[string][]change{
			"any":           {policies(anyPolicy)},
			"mapped":        {policies("1.2.1"), mapping("1.2.1", "1.2.2")},
			"mapped to any": {policies("1.2.1"), mapping("1.2.1", anyPolicy)},
			"self-issued":   {policies(anyPolicy), subject(commonName(12, "mid"))},
		}) {
			for _, policy := range []string{"1.2.1", "1.2.2", anyPolicy} {
				t := add("policies: %s, %s, %s", upper, lower, policy)
				t.mid.with(above...)
				t.deepen("low").with(below...)
				t.leaf.with(policies(policy))
			}
		}
	}
}

func chainShapes() {
	stranger := newCert("other", 9, nil, isCA)
	for name, arrange := range sorted(map[string]func(*testCase){
		"signed by the root":     func(t *testCase) { t.leaf.parent, t.sent = t.root, t.sent[:1] },
		"intermediate missing":   func(t *testCase) { t.sent = t.sent[:1] },
		"intermediate trusted":   func(t *testCase) { t.trusted[0] = t.mid },
		"leaf trusted":           func(t *testCase) { t.trusted[0] = t.leaf },
		"expired leaf trusted":   func(t *testCase) { t.trusted[0] = t.leaf.with(expired) },
		"server leaf trusted":    func(t *testCase) { t.trusted[0] = t.leaf.with(usages(serverAuth)) },
		"self-signed":            func(t *testCase) { t.leaf.parent = nil },
		"self-signed, trusted":   func(t *testCase) { t.leaf.parent, t.trusted[0] = nil, t.leaf },
		"unordered":              func(t *testCase) { t.sent = []*cert{t.leaf, t.root, stranger, t.mid, t.mid} },
		"root sent, not trusted": func(t *testCase) { t.sent, t.trusted[0] = append(t.sent, t.root), stranger },
		"root renewed":           func(t *testCase) { t.trusted = []*cert{newCert("root", 1, nil, isCA, expired), t.root} },
		"root rekeyed":           func(t *testCase) { t.trusted = []*cert{newCert("root", 1, nil, isCA, withKey("old")), t.root} },
		"cross-signed":           func(t *testCase) { t.sent = []*cert{t.leaf, newCert("mid", 5, stranger, isCA), t.mid} },
		"second chain fits":      func(t *testCase) { t.sent = []*cert{t.leaf, newCert("mid", 5, t.root, isCA, usages("1.2.3")), t.mid} },
		"loop":                   func(t *testCase) { t.mid.parent = t.deepen("low") },
		"key IDs differ": func(t *testCase) {
			t.leaf.with(set("35", false, seq(text(0x80, "a"))))
			t.mid.with(set("14", false, text(4, "b")))
		},
		"ten intermediates": func(t *testCase) {
			each("a b c d e f g h i", t.deepen)
		},
		"all sign each other": func(t *testCase) {
			t.sent = append(t.sent[:1], each("a b c d e f", func(s string) *cert {
				return newCert("mid", 5, nil, isCA, names("dns:"+s))
			})...)
		},
	}) {
		arrange(add("chain: %s", name))
	}
}

func revocations() {
	v2 := integer(1)
	for name, list := range sorted(map[string][]byte{
		"empty": crl(v2), "others": crl(v2, 7, 0x300), "leaf": crl(v2, 7, 3), "intermediate": crl(v2, 2), "root": crl(v2, 1),
		"negative serial": crl(v2, -3), "version 1": crl(nil, 7), "version 3": crl(integer(2)), "truncated": crl(v2)[:30],
		"PEM": []byte(block("X509 CRL", crl(v2))), "trailing data": append(crl(v2), 0), "empty file": {},
	}) {
		add("CRL: %s", name).crl = list
	}
	t := add("CRL: serial with the high bit")
	t.crl, t.leaf.serial = crl(v2, 0x8000), integer(0x8000)
}
