// Encodes certificates by hand, because crypto/x509 refuses to create most of the interesting ones.
package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func tlv(tag byte, parts ...[]byte) []byte {
	der := must(asn1.Marshal(bytes.Join(parts, nil)))
	der[0] = tag
	return der
}

func seq(parts ...[]byte) []byte     { return tlv(0x30, parts...) }
func text(tag byte, s string) []byte { return tlv(tag, []byte(s)) }
func integer(n int) []byte           { return must(asn1.Marshal(n)) }
func oid(s string) []byte            { return tlv(6, must(must(x509.ParseOID(s)).MarshalBinary())) }
func bits(b []byte) []byte           { return tlv(3, []byte{0}, b) }

var null, yes = tlv(5), text(1, "\xff")

func each[T any](words string, encode func(string) T) (all []T) {
	for _, word := range strings.Fields(words) {
		all = append(all, encode(word))
	}
	return all
}

func commonName(tag byte, s string) []byte { return tlv(0x31, seq(oid("2.5.4.3"), text(tag, s))) }
func name(s string) []byte                 { return seq(commonName(12, s)) }

// generalName encodes "dns:a", "ip:::1", "net:10.0.0.0/255.0.0.0", "uri:…", "email:…", "dir:a" or "rawip:bytes".
func generalName(word string) []byte {
	kind, value, _ := strings.Cut(word, ":")
	switch kind {
	case "ip", "net":
		address := func(s string) []byte { return netip.MustParseAddr(s).AsSlice() }
		return tlv(0x87, each(strings.ReplaceAll(value, "/", " "), address)...)
	case "dir":
		return tlv(0xa4, name(value))
	}
	return text(map[string]byte{"email": 0x81, "dns": 0x82, "uri": 0x86, "rawip": 0x87}[kind], value)
}

var keys = map[string]crypto.Signer{}

// key returns the key "p256", "rsa2048" and so on; every other name is the seed of an Ed25519 key.
func key(name string) crypto.Signer {
	if keys[name] != nil {
		return keys[name]
	}
	curves := map[string]elliptic.Curve{
		"p224": elliptic.P224(), "p256": elliptic.P256(), "p384": elliptic.P384(), "p521": elliptic.P521(),
	}
	if size, ok := strings.CutPrefix(name, "rsa"); ok {
		keys[name] = must(rsa.GenerateKey(rand.Reader, must(strconv.Atoi(size))))
	} else if curves[name] != nil {
		keys[name] = must(ecdsa.GenerateKey(curves[name], rand.Reader))
	} else {
		seed := sha256.Sum256([]byte(name))
		keys[name] = ed25519.NewKeyFromSeed(seed[:])
	}
	return keys[name]
}

func pkcs8(name string) []byte { return must(x509.MarshalPKCS8PrivateKey(key(name))) }

type extension struct {
	id       string
	critical bool
	value    []byte
}

type cert struct {
	version                              int
	serial, subject, notBefore, notAfter []byte
	key                                  string
	extensions                           []extension
	parent                               *cert // nil: self-signed
	hash                                 crypto.Hash
	pssSalt                              int
	issuer, spki, uniqueIDs              []byte // derived or absent unless set
	signer                               string // the parent's key unless set
	damage                               func([]byte) []byte
}

type change func(*cert)

// newCert is valid from 2020 to 9999, so that no verdict depends on the day of a test.
func newCert(subject string, serial int, parent *cert, changes ...change) *cert {
	c := &cert{
		version: 3, serial: integer(serial), subject: name(subject), key: subject, parent: parent, hash: crypto.SHA256,
		notBefore: text(0x17, "200101000000Z"), notAfter: text(0x18, "99991231235959Z"),
	}
	return c.with(changes...)
}

func (c *cert) with(changes ...change) *cert {
	for _, change := range changes {
		change(c)
	}
	return c
}

// set replaces an extension, or removes it if value is nil. An id without dots lies below 2.5.29.
func set(id string, critical bool, value []byte) change {
	if !strings.Contains(id, ".") {
		id = "2.5.29." + id
	}
	return func(c *cert) {
		c.extensions = slices.DeleteFunc(c.extensions, func(e extension) bool { return e.id == id })
		if value != nil {
			c.extensions = append(c.extensions, extension{id, critical, value})
		}
	}
}

func (c *cert) algorithm(signer crypto.Signer) ([]byte, crypto.SignerOpts) {
	arcs := map[crypto.Hash]struct{ rsa, ecdsa, hash string }{
		crypto.MD5: {"4", "", ""}, crypto.SHA1: {"5", "1", ""}, crypto.SHA224: {"14", "3.1", "4"},
		crypto.SHA256: {"11", "3.2", "1"}, crypto.SHA384: {"12", "3.3", "2"}, crypto.SHA512: {"13", "3.4", "3"},
	}[c.hash]
	const pkcs1 = "1.2.840.113549.1.1."
	switch signer.(type) {
	case *ecdsa.PrivateKey:
		return seq(oid("1.2.840.10045.4." + arcs.ecdsa)), c.hash
	case *rsa.PrivateKey:
		if c.pssSalt == 0 {
			return seq(oid(pkcs1+arcs.rsa), null), c.hash
		}
		hash := seq(oid("2.16.840.1.101.3.4.2."+arcs.hash), null)
		parameters := seq(tlv(0xa0, hash), tlv(0xa1, seq(oid(pkcs1+"8"), hash)), tlv(0xa2, integer(c.pssSalt)))
		return seq(oid(pkcs1+"10"), parameters), &rsa.PSSOptions{SaltLength: c.pssSalt, Hash: c.hash}
	}
	return seq(oid("1.3.101.112")), crypto.Hash(0)
}

func (c cert) der() []byte {
	if c.parent == nil {
		c.parent = &c
	}
	if c.issuer == nil {
		c.issuer = c.parent.subject
	}
	if c.signer == "" {
		c.signer = c.parent.key
	}
	if c.spki == nil {
		c.spki = must(x509.MarshalPKIXPublicKey(key(c.key).Public()))
	}
	var version, extensions []byte
	if c.version != 1 {
		version = tlv(0xa0, integer(c.version-1))
	}
	for _, e := range c.extensions {
		extensions = append(extensions, seq(oid(e.id), map[bool][]byte{true: yes}[e.critical], tlv(4, e.value))...)
	}
	if extensions != nil {
		extensions = tlv(0xa3, seq(extensions))
	}
	algorithm, options := c.algorithm(key(c.signer))
	signed := seq(version, c.serial, algorithm, c.issuer, seq(c.notBefore, c.notAfter), c.subject, c.spki, c.uniqueIDs, extensions)
	der := seq(signed, algorithm, bits(must(crypto.SignMessage(key(c.signer), rand.Reader, signed, options))))
	if c.damage != nil {
		return c.damage(der)
	}
	return der
}

// crl returns an expired list with an invalid signature; etcd looks at neither.
func crl(version []byte, serials ...int) []byte {
	algorithm, date := seq(oid("1.3.101.112")), text(0x17, "200101000000Z")
	var entries []byte
	for _, serial := range serials {
		reason := seq(oid("2.5.29.21"), tlv(4, text(10, "\x01")))
		entries = append(entries, seq(integer(serial), date, seq(reason))...)
	}
	if entries != nil {
		entries = seq(entries)
	}
	number := tlv(0xa0, seq(seq(oid("2.5.29.20"), tlv(4, integer(1)))))
	return seq(seq(version, algorithm, name("other"), date, date, entries, number), algorithm, bits([]byte{1}))
}
