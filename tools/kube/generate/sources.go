// Downloads one release of Kubernetes' modules, and parses their packages.

package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

// The modules, each with the pattern of its packages that define kinds.
var modules = map[string]string{
	"k8s.io/api":                     "*/v*",
	"k8s.io/apiextensions-apiserver": "pkg/apis/*/v*",
	"k8s.io/apimachinery":            "pkg/apis/meta/v1",
	"k8s.io/kube-aggregator":         "pkg/apis/*/v*",
}

// sources has the directory of each module, and the packages that are already parsed, by import path.
type sources struct {
	directories map[string]string
	packages    map[string]*goPackage
}

type goPackage struct {
	// For a package outside the API groups, this is its name.
	apiVersion string
	types      map[string]declaration
}

type declaration struct {
	name       name
	definition ast.Expr
	home       *goPackage
	// The import paths of the declaring file, by their local names.
	imports map[string]string
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func download(version string) *sources {
	s := &sources{map[string]string{}, map[string]*goPackage{}}
	for module := range modules {
		command := exec.Command("go", "mod", "download", "-json", module+"@"+version)
		// Inside a module, the command would write a go.sum.
		command.Dir, command.Stderr = os.TempDir(), os.Stderr
		output, err := command.Output()
		var result struct{ Dir string }
		if err != nil || json.Unmarshal(output, &result) != nil {
			log.Fatalf("cannot download %s@%s: %v\n%s", module, version, err, output)
		}
		s.directories[module] = result.Dir
	}
	return s
}

func (s *sources) apiPackages() (found []*goPackage) {
	for module, pattern := range modules {
		for _, directory := range must(filepath.Glob(filepath.Join(s.directories[module], pattern))) {
			if _, err := os.Stat(filepath.Join(directory, "generated.proto")); err == nil {
				found = append(found, s.load(module+strings.TrimPrefix(directory, s.directories[module])))
			}
		}
	}
	return found
}

func (s *sources) load(importPath string) *goPackage {
	if known := s.packages[importPath]; known != nil {
		return known
	}
	parts := strings.SplitN(importPath, "/", 3)
	if len(parts) < 3 || s.directories[parts[0]+"/"+parts[1]] == "" {
		log.Fatalf("the package %s is in none of the modules", importPath)
	}
	var files []*ast.File
	for _, file := range must(filepath.Glob(filepath.Join(s.directories[parts[0]+"/"+parts[1]], parts[2], "*.go"))) {
		if !strings.HasSuffix(file, "_test.go") && !strings.Contains(filepath.Base(file), "generated") {
			files = append(files, must(parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)))
		}
	}
	p := &goPackage{path.Join(groupName(files), path.Base(importPath)), map[string]declaration{}}
	for _, file := range files {
		imports := importsOf(file)
		for _, spec := range topLevel[*ast.TypeSpec](file) {
			p.types[spec.Name.Name] = declaration{name{p.apiVersion, spec.Name.Name}, spec.Type, p, imports}
		}
	}
	s.packages[importPath] = p
	return p
}

func topLevel[Spec ast.Spec](file *ast.File) (found []Spec) {
	for _, declared := range file.Decls {
		if group, ok := declared.(*ast.GenDecl); ok {
			for _, spec := range group.Specs {
				if wanted, ok := spec.(Spec); ok {
					found = append(found, wanted)
				}
			}
		}
	}
	return found
}

func groupName(files []*ast.File) string {
	for _, file := range files {
		for _, spec := range topLevel[*ast.ValueSpec](file) {
			if spec.Names[0].Name == "GroupName" {
				return strings.Trim(spec.Values[0].(*ast.BasicLit).Value, `"`)
			}
		}
	}
	return ""
}

func importsOf(file *ast.File) map[string]string {
	imports := map[string]string{}
	for _, spec := range file.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		if spec.Name != nil {
			imports[spec.Name.Name] = importPath
		} else {
			imports[path.Base(importPath)] = importPath
		}
	}
	return imports
}
