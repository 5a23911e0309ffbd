//go:build !unix

package files

import "os"

// InheritOwner does nothing on a system without a root user.
func InheritOwner(*os.File) {}

// InheritDirOwner does nothing on a system without a root user.
func InheritDirOwner(string) {}
