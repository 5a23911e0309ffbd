package main

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// wholeInput returns a standard input that holds all of value before the command starts. The command's children
// can outlive logd work. If they read a pipe that logd work was still filling, they would take a part of the
// value for all of it, and could finish the record with its receipt.
//
// The input is a pipe if the value fits into one, and a file otherwise.
func wholeInput(value []byte) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if fill(int(w.Fd()), value) {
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

// fill writes value to an empty pipe without blocking, and returns whether all of it has fitted.
func fill(pipe int, value []byte) bool {
	growPipe(pipe, len(value))
	if unix.SetNonblock(pipe, true) != nil {
		return false
	}
	n, err := unix.Write(pipe, value)
	return err == nil && n == len(value)
}
