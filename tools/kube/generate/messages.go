// Turns the Go types of one release into messages, by their struct tags.

package main

import (
	"go/ast"
	"go/types"
	"log"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

var scalars = map[string]string{
	"string": "string", "bool": "bool", "int32": "int", "int64": "int", "float64": "float", "[]byte": "bytes",
}

var (
	timestamp = []field{{1, "seconds", "", "int"}, {2, "nanos", "", "int"}}
	rawJSON   = message{"first", []field{{1, "raw", "", "json"}}}
	schema    = "JSONSchemaProps"
)

// The types that have their own MarshalJSON. The names of their fields are those that src/forms.rs expects.
var specials = map[string]message{
	"Time":                         {"time", timestamp},
	"MicroTime":                    {"microtime", timestamp},
	"Quantity":                     {"first", []field{{1, "string", "", "string"}}},
	"IntOrString":                  {"intorstring", []field{{1, "type", "", "int"}, {2, "int", "", "int"}, {3, "string", "", "string"}}},
	"RawExtension":                 rawJSON,
	"FieldsV1":                     rawJSON,
	"JSON":                         rawJSON,
	"JSONSchemaPropsOrArray":       {"first", []field{{2, "list", "", "[]" + schema}, {1, "schema", "", schema}}},
	"JSONSchemaPropsOrBool":        {"first", []field{{2, "schema", "", schema}, {1, "allows", "", "bool"}}},
	"JSONSchemaPropsOrStringArray": {"first", []field{{2, "list", "", "[]string"}, {1, "schema", "", schema}}},
}

type release struct {
	*sources
	messages map[name]*message
}

// readRelease returns every struct that embeds TypeMeta and ObjectMeta, and the messages inside them.
func readRelease(version string) map[name]*message {
	r := release{download(version), map[name]*message{}}
	for _, p := range r.apiPackages() {
		for _, d := range p.types {
			if embeds(d, "TypeMeta") && embeds(d, "ObjectMeta") {
				r.add(d)
			}
		}
	}
	return r.messages
}

func embeds(d declaration, wanted string) bool {
	definition, ok := d.definition.(*ast.StructType)
	return ok && slices.ContainsFunc(definition.Fields.List, func(f *ast.Field) bool {
		return len(f.Names) == 0 && strings.HasSuffix(types.ExprString(f.Type), "."+wanted)
	})
}

func (r release) add(d declaration) {
	if r.messages[d.name] != nil {
		return
	}
	m := &message{}
	r.messages[d.name] = m
	if special, ok := specials[d.name.kind]; ok {
		*m = message{special.form, slices.Clone(special.fields)}
	} else if definition, ok := d.definition.(*ast.StructType); ok {
		for _, f := range definition.Fields.List {
			m.fields = append(m.fields, r.readField(f, d)...)
		}
	} else {
		*m = message{"list", []field{{1, "items", "", r.typeName(d.definition, d, d.name.apiVersion)}}}
	}
}

// readField returns nothing for a field that protobuf does not carry.
func (r release) readField(f *ast.Field, owner declaration) []field {
	if f.Tag == nil {
		return nil
	}
	tag := reflect.StructTag(must(strconv.Unquote(f.Tag.Value)))
	protobuf, json := strings.Split(tag.Get("protobuf"), ","), strings.Split(tag.Get("json"), ",")
	if len(protobuf) < 2 {
		return nil
	}
	if json[0] == "-" || json[0] == "" && len(f.Names) > 0 {
		log.Fatalf("%v has a field without a name in JSON; add the type to `specials`", owner.name)
	}
	typeName := r.typeName(f.Type, owner, owner.name.apiVersion)
	_, isPointer := f.Type.(*ast.StarExpr)
	isNilable := isPointer || typeName == "bytes" || strings.ContainsAny(typeName, "[{")
	isScalar := slices.Contains([]string{"string", "bool", "int", "float", "bytes"}, typeName)
	omitsEmpty, omitsZero := slices.Contains(json[1:], "omitempty"), slices.Contains(json[1:], "omitzero")
	mark := ""
	switch {
	case !isPointer && (omitsZero || omitsEmpty && isScalar):
		mark = "?"
	case isNilable && !omitsEmpty && !omitsZero:
		mark = "!"
	}
	return []field{{must(strconv.Atoi(protobuf[1])), json[0], mark, typeName}}
}

// typeName returns how the table's section `section` writes a type that occurs in `owner`, and adds its message.
func (r release) typeName(expression ast.Expr, owner declaration, section string) string {
	if scalar, ok := scalars[types.ExprString(expression)]; ok {
		return scalar
	}
	switch e := expression.(type) {
	case *ast.StarExpr:
		return r.typeName(e.X, owner, section)
	case *ast.ArrayType:
		return "[]" + r.element(e.Elt, owner, section)
	case *ast.MapType:
		return "{}" + r.element(e.Value, owner, section)
	}
	d := r.resolve(expression, owner)
	if _, isStruct := d.definition.(*ast.StructType); !isStruct {
		return r.typeName(d.definition, d, section)
	}
	return r.reference(d, section)
}

// element is typeName inside a list or a map. There protobuf wraps a list, such as ExtraValue, in a message.
func (r release) element(expression ast.Expr, owner declaration, section string) string {
	typeName := r.typeName(expression, owner, section)
	if strings.HasPrefix(typeName, "[]") {
		return r.reference(r.resolve(expression, owner), section)
	}
	return typeName
}

func (r release) reference(d declaration, section string) string {
	r.add(d)
	if d.name.apiVersion == section {
		return d.name.kind
	}
	return d.name.apiVersion + "." + d.name.kind
}

func (r release) resolve(expression ast.Expr, owner declaration) declaration {
	home, local := owner.home, types.ExprString(expression)
	if qualifier, rest, ok := strings.Cut(local, "."); ok {
		home, local = r.load(owner.imports[qualifier]), rest
	}
	d, ok := home.types[local]
	if !ok {
		log.Fatalf("%v uses the unknown type %s", owner.name, types.ExprString(expression))
	}
	return d
}
