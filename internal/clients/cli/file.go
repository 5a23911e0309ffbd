package cli

import (
	"io"
	"os"

	"github.com/logd-io/logd/internal/base/files"
)

// MakeFile calls write to make a new file that only its owner may access, as [files.Create] does.
// "-" stands for stdout, unless that is a terminal.
func MakeFile(env Env, file string, write func(io.Writer) error) error {
	if file == "-" {
		if env.IsOnScreen() {
			return Usagef("-o is needed: the output is binary and cannot go to a terminal")
		}
		return write(env.Stdout)
	}
	return files.Create(file, 0o600, write)
}

// OpenInput opens a file, or stdin if its name is "-".
func OpenInput(env Env, file string) (io.ReadCloser, error) {
	if file == "-" {
		return io.NopCloser(env.Stdin), nil
	}
	return os.Open(file)
}
