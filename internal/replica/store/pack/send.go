package pack

import (
	"io"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// CopyUnchecked is CopyTo without the hash, for a peer that passes the bytes to Receive. This node does not learn of corruption.
func (s *Store) CopyUnchecked(w io.Writer, f manifest.File) error {
	buf := make([]byte, min(f.Size, writeBytes))
	for at := int64(0); at < f.Size; at += int64(len(buf)) {
		buf = buf[:min(f.Size-at, writeBytes)]
		if err := s.readLocal(buf, f, at); err != nil {
			return err
		}
		if _, err := w.Write(buf); err != nil {
			return err
		}
	}
	return nil
}
