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
		"go.mod":             {Data: []byte("module m\ngo 1.26\n")},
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
