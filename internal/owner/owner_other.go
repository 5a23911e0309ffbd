//go:build !unix

package owner

import "os"

// Inherit does nothing on a system without a root user.
func Inherit(*os.File) {}

// InheritDir does nothing on a system without a root user.
func InheritDir(string) {}
