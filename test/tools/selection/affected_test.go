package selection

import (
	"strings"
	"testing"
)

func TestAffectedPackages(t *testing.T) {
	enterRepository(t, files{
		"doc.go":              "package root",
		"lib/lib.go":          "package lib\nimport _ \"embed\"\n//go:embed scripts\nvar s string\nconst help = \"docs/manual.md\"",
		"lib/scripts/a.lua":   "return 1",
		"lib/other.go":        "package lib",
		"lib/lib_test.go":     "package lib",
		"user/user.go":        `package user; import _ "LIB/lib"`,
		"tester/t_test.go":    `package tester_test; import _ "LIB/user"`,
		"page/page.go":        "package page",
		"page/wasm/main.go":   `package main; import _ "LIB/lib"`,
		"harness/harness.go":  `package harness; const file = "compose.yml"`,
		"reader/read_test.go": `package reader; import _ "LIB/harness"; const page = "../docs/manual.md"`,
	})
	const users = "./lib ./page ./page/wasm ./tester ./user"
	for name, tt := range map[string]struct {
		change files
		want   string
	}{
		"nothing":        {nil, ""},
		"code":           {files{"lib/other.go": "package lib\n"}, users},
		"deleted code":   {files{"lib/other.go": ""}, users},
		"embedded file":  {files{"lib/scripts/a.lua": "return 2"}, users},
		"importer":       {files{"user/more.go": "package user"}, "./tester ./user"},
		"test":           {files{"lib/lib_test.go": "package lib\n"}, "./lib"},
		"testdata":       {files{"lib/testdata/a/b.txt": "text"}, "./lib"},
		"named by code":  {files{"compose.yml": "text"}, "./harness ./reader"},
		"named by tests": {files{"docs/manual.md": "text"}, "./reader"},
		"other page":     {files{"docs/al.md": "text", "lib/README.md": "text"}, ""},
		"root package":   {files{"doc.go": "package root\n"}, "."},
		"root test":      {files{"doc_test.go": "package root"}, "."},
		"root files":     {files{"README.md": "text", "Makefile": "text"}, ""},
		"dependencies":   {files{"go.sum": "\n"}, ". ./harness ./lib ./page ./page/wasm ./reader ./tester ./user"},
	} {
		got, err := changeOf(t, tt.change).AffectedPackages()
		if err != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}
