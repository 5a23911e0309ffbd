//go:build !linux

package cli

import "os"

// unblockStderr returns env's standard error if it is a file. The file stays blocking, so a crashing process may have
// to wait for the file's reader.
func unblockStderr(env Env) *os.File {
	stderr, _ := env.Stderr.(*os.File)
	return stderr
}
