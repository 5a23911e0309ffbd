package files

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/logd-io/logd/internal/base/syntax"
)

// MaxText is the size limit of a file that has no limit of its own, such as a configuration, a certificate or a key.
const MaxText = 4 << 20

// TooLargeError means that a file exceeds its size limit.
type TooLargeError struct {
	Size  int64 // 0 if it is unknown, as for a pipe
	Limit int
}

func (e *TooLargeError) Error() string {
	size := ""
	if e.Size > 0 {
		size = fmt.Sprintf(" (%d bytes)", e.Size)
	}
	return fmt.Sprintf("the file%s exceeds the size limit of %s: check that it is the right file", size, syntax.Size(uint64(e.Limit)))
}

// Read is os.ReadFile for a file of at most limit bytes. It stops reading at the limit, so the file may be a pipe or a
// device. Every error is an *fs.PathError.
func Read(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > int64(limit) {
		return nil, readError(path, &TooLargeError{info.Size(), limit})
	}
	content, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(content) > limit {
		return nil, readError(path, &TooLargeError{Limit: limit})
	}
	return content, err
}

// ReadText is Read followed by Text.
func ReadText(path string, limit int) ([]byte, error) { return readWith(Text, path, limit) }

// ReadPEM is Read followed by UTF8. The notes between the blocks may have any encoding, as in exports of PKCS #12.
func ReadPEM(path string) ([]byte, error) { return readWith(UTF8, path, MaxText) }

func readWith(decode func([]byte) ([]byte, error), path string, limit int) ([]byte, error) {
	content, err := Read(path, limit)
	if err != nil {
		return nil, err
	}
	text, err := decode(content)
	if err != nil {
		return nil, readError(path, err)
	}
	return text, nil
}

func readError(path string, err error) error { return &fs.PathError{Op: "read", Path: path, Err: err} }
