// The cases about the form of PEM files.
package main

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"strings"
)

func block(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func pemForms() {
	replace := func(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }
	prepend := func(front string) func(string) string { return func(s string) string { return front + s } }
	for name, rewrite := range sorted(map[string]func(string) string{
		"headers":              replace("-\nM", "-\nComment: a\n\nM"),
		"X509 CERTIFICATE":     replace("CERTIFICATE", "X509 CERTIFICATE"),
		"TRUSTED CERTIFICATE":  replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
		"CRLF and blanks":      replace("\n", " \t\r\n", "\nM", "\n M"),
		"indented body":        replace("\nM", "\n M"),
		"no last newline":      strings.TrimSpace,
		"text first":           prepend("Bag Attributes: \xff\n"),
		"damaged block first":  prepend("-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n"),
		"open block first":     prepend("-----BEGIN CERTIFICATE-----\nAAAA\n"),
		"unequal labels first": prepend("-----BEGIN CERTIFICATE-----\nAAAA\n-----END X-----\n"),
		"unpadded block first": prepend("-----BEGIN CERTIFICATE-----\nAAA\n-----END CERTIFICATE-----\n"),
		"empty block first":    prepend(block("CERTIFICATE", nil)),
		"key first":            prepend(block("PRIVATE KEY", pkcs8("leaf"))),
		"byte order mark":      prepend("\xef\xbb\xbf"),
		"empty":                func(string) string { return "" },
	}) {
		t := add("PEM: %s", name)
		t.files = map[string]string{
			"ca":   rewrite(block("CERTIFICATE", t.root.der())),
			"cert": rewrite(block("CERTIFICATE", t.leaf.der())),
			"key":  rewrite(block("PRIVATE KEY", pkcs8("leaf"))),
		}
	}
	t := add("PEM: trust settings")
	t.files = map[string]string{"ca": block("TRUSTED CERTIFICATE", append(t.root.der(), seq(seq(oid(serverAuth)))...))}
	add("key as certificate").files = map[string]string{"cert": block("PRIVATE KEY", pkcs8("leaf"))}
}

func keyForms() {
	sec1 := must(x509.MarshalECPrivateKey(key("p256").(*ecdsa.PrivateKey)))
	pkcs1 := func(name string) []byte { return x509.MarshalPKCS1PrivateKey(key(name).(*rsa.PrivateKey)) }
	encrypted := must(x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY", sec1, []byte("x"), x509.PEMCipherAES128))
	for name, file := range sorted(map[string]string{
		"p256 after its parameters":    block("EC PARAMETERS", oid("1.2.840.10045.3.1.7")) + block("EC PRIVATE KEY", sec1),
		"p256 in SEC 1, mislabelled":   block("PRIVATE KEY", sec1),
		"p256 in PKCS #8, mislabelled": block("RSA PRIVATE KEY", pkcs8("p256")),
		"p256 encrypted with headers":  string(pem.EncodeToMemory(encrypted)),
		"p256 encrypted in PKCS #8":    block("ENCRYPTED PRIVATE KEY", seq(seq(oid("1.2.840.113549.1.5.13")), text(4, "a"))),
		"p256 truncated":               block("EC PRIVATE KEY", sec1[:20]),
		"p256 in DER":                  string(sec1),
		"p256 given a certificate":     block("CERTIFICATE", null),
		"p256 given a public key":      block("PUBLIC KEY", null),
		"p384 given p256":              block("EC PRIVATE KEY", sec1),
		"rsa2048 given p256":           block("EC PRIVATE KEY", sec1),
		"rsa2048 in PKCS #1":           block("RSA PRIVATE KEY", pkcs1("rsa2048")),
		"rsa1024 in PKCS #1":           block("RSA PRIVATE KEY", pkcs1("rsa1024")),
	}) {
		t := add("key: %s", name)
		t.leaf.key, t.files = strings.Fields(name)[0], map[string]string{"key": file}
	}
}
