//go:build !linux || !(amd64 || arm64)

package blocking

import "os"

// ReadAt calls [os.File.ReadAt].
func ReadAt(f *os.File, b []byte, off int64) (int, error) { return f.ReadAt(b, off) }
