// Prints the table of Kubernetes' field names, whose format src/table.rs describes.
//
// The arguments are versions of Kubernetes' Go modules, newest first. An older version only adds the kinds and fields
// that the newer ones have dropped. The sources are parsed, not compiled.
package main

import (
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"
)

const head = `# The names of the fields of Kubernetes' objects, by their numbers in protobuf. src/table.rs describes the format.
# Derived from the Go types of Kubernetes: Copyright The Kubernetes Authors, under the Apache License 2.0.
# Do not edit. Generated in tools/kube by: go run -C generate . %s > kubernetes.txt
`

type name struct{ apiVersion, kind string }

type field struct {
	number int
	// The name in JSON. It is empty for a struct whose fields are inlined.
	name string
	// "?" omits the field's zero value, and "!" shows the absent field as null.
	mark     string
	typeName string
}

type message struct {
	// How JSON shows the message, if not as an object.
	form   string
	fields []field
}

func main() {
	versions := os.Args[1:]
	if len(versions) == 0 {
		log.Fatal("name the versions of k8s.io/api, newest first, such as v0.37.4 v0.36.8")
	}
	table := map[name]*message{}
	for _, version := range versions {
		for key, older := range readRelease(version) {
			if newer := table[key]; newer != nil {
				newer.merge(older)
			} else {
				table[key] = older
			}
		}
	}
	fmt.Printf(head, strings.Join(versions, " "))
	printTable(table)
}

// merge adds the fields that only the older release has. A field that one release lacks is never shown as null,
// because an object does not say which release wrote it.
func (m *message) merge(older *message) {
	lacks := func(m *message, wanted field) bool {
		return !slices.ContainsFunc(m.fields, func(f field) bool { return f.number == wanted.number })
	}
	newer := *m
	for _, f := range older.fields {
		if lacks(&newer, f) {
			m.fields = append(m.fields, f)
		}
	}
	for i, f := range m.fields {
		if f.mark == "!" && (lacks(&newer, f) || lacks(older, f)) {
			m.fields[i].mark = ""
		}
	}
}

func printTable(table map[name]*message) {
	byName := func(a, b name) int { return strings.Compare(a.apiVersion+" "+a.kind, b.apiVersion+" "+b.kind) }
	section := ""
	for _, key := range slices.SortedFunc(maps.Keys(table), byName) {
		if key.apiVersion != section {
			section = key.apiVersion
			fmt.Printf("[%s]\n", section)
		}
		line := strings.TrimSuffix(key.kind+"="+table[key].form, "=")
		for _, f := range table[key].fields {
			line += fmt.Sprintf(" %d:%s%s:%s", f.number, f.name, f.mark, f.typeName)
		}
		fmt.Println(line)
	}
}
