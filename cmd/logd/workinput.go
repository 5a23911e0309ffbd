package main

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// prefilledStdin returns a standard input that holds the record's complete value before the command starts. This
// matters because the command's children can outlive logd work. If logd work died while it was filling a pipe, they
// would mistake the truncated value for the complete one, and could use the receipt to mark the record as done.
//
// The input is a pipe if the value fits into one, and a file otherwise.
func prefilledStdin(value []byte) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if fillPipe(int(w.Fd()), value) {
		return r, nil
	}
	_ = r.Close()
	f, err := namelessFile()
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(value, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// fillPipe writes value to an empty pipe without blocking, and returns whether all of it has fitted.
func fillPipe(pipe int, value []byte) bool {
	growPipe(pipe, len(value))
	if unix.SetNonblock(pipe, true) != nil {
		return false
	}
	n, err := unix.Write(pipe, value)
	return err == nil && n == len(value)
}
