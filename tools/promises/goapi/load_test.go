package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestTypeCheckFindsAnImportThatNeedsAnotherSystem(t *testing.T) {
	t.Chdir(t.TempDir())
	err := os.CopyFS(".", fstest.MapFS{
		"go.mod":             {Data: []byte("module m\ngo 1.27\n")},
		"client/client.go":   {Data: []byte(`package client; import _ "m/dial"`)},
		"dial/dial.go":       {Data: []byte("package dial; func Dial() { setOption() }")},
		"dial/dial_linux.go": {Data: []byte("package dial; func setOption() {}")},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOOS", "linux")
	if err := typeCheckSource([]string{"./client"}); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOOS", "windows")
	if err := typeCheckSource([]string{"./client"}); err == nil || !strings.Contains(err.Error(), "undefined: setOption") {
		t.Fatalf("got %v, want an error that names setOption", err)
	}
}

func TestTheBaselineHoldsTheImportablePackagesAmongThePatterns(t *testing.T) {
	t.Chdir(t.TempDir())
	err := os.CopyFS(".", fstest.MapFS{
		"go.mod":                 {Data: []byte("module m\ngo 1.27\n")},
		"client/client.go":       {Data: []byte("package client; func Dial() {}")},
		"deep/down/down.go":      {Data: []byte("package down; func Open() {}")},
		"deep/internal/i/i.go":   {Data: []byte("package i; func Hidden() {}")},
		"command/main.go":        {Data: []byte("package main; func Run() {}; func main() {}")},
		"only/tests/one_test.go": {Data: []byte("package tests")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := write("baseline", []string{"./..."}); err != nil {
		t.Fatal(err)
	}
	for file, source := range map[string]string{
		"deep/down/down.go": "package down", "deep/internal/i/i.go": "package i", "command/main.go": "package main; func main() {}",
	} {
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	err = check(&out, "baseline", []string{"./client"})
	if want := "m/deep/down: Open: removed\n"; err == nil || out.String() != want {
		t.Fatalf("got %v and %q, want an error and %q", err, &out, want)
	}
}
