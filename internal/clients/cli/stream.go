package cli

import (
	"io"
	"io/fs"
	"os"
)

// Stream is a command's standard input or output. It finds out what the shell has connected there.
// Its methods never read, write or block.
type Stream struct {
	file *os.File // nil: the stream is in memory, or closed
	info fs.FileInfo
}

// InputStream returns the Stream behind r.
func InputStream(r io.Reader) Stream {
	f, _ := r.(*os.File)
	return newStream(f)
}

// OutputStream returns the Stream behind w.
func OutputStream(w io.Writer) Stream {
	f, _ := w.(*os.File)
	return newStream(f)
}

func newStream(f *os.File) Stream {
	info, err := f.Stat()
	if err != nil {
		return Stream{}
	}
	return Stream{f, info}
}

// IsFile returns whether the stream is a regular file.
func (s Stream) IsFile() bool { return s.file != nil && s.info.Mode().IsRegular() }

// IsPipe returns whether the stream is a pipe.
func (s Stream) IsPipe() bool { return s.file != nil && s.info.Mode()&fs.ModeNamedPipe != 0 }

// Position returns the byte offset and the size of a regular file, and zeros for any other stream.
func (s Stream) Position() (offset, size int64) {
	if !s.IsFile() {
		return 0, 0
	}
	offset, _ = s.file.Seek(0, io.SeekCurrent) // a regular file can seek
	return offset, s.info.Size()
}

// PipeState describes a pipe. It is zero for other streams, and on other systems than Linux.
type PipeState struct {
	Unread int  // the bytes that wait in the pipe
	Closed bool // the other end is closed
}
