package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// MaxStateBytes is the largest state in a checkpoint, here and on the wire.
	MaxStateBytes int64 = 1<<32 - 1
	// SmallBytes bounds a configuration, and the state in formats 1 and 2. A larger state is never held in memory.
	SmallBytes = 4 << 20
)

// A checkpoint file, little endian:
//
//	magic 8B | flags u32 (1: reset) | configuration bytes u32 | state bytes u32
//	| index u64 | term u64 | next position u64 | log bytes u64 | configuration index u64
//	| body crc32c u32 | header crc32c u32, of all before it
//	| configuration (as hashicorp/raft encodes it) | state
//
// Its name is `<index, 20 digits>-<term>.ckp`. The checkpoint at which the log starts has a second copy with the suffix
// .copy, since this node cannot bring up a new node without that checkpoint.
const (
	checkpointMagic  = "logdckp1"
	checkpointHeader = 8 + 3*4 + 5*8 + 2*4
	checkpointSuffix = ".ckp"
	copySuffix       = ".copy"
	flagReset        = 1
)

// checkpoint is the header of a checkpoint. It is immutable, except for the atomic fields.
type checkpoint struct {
	index, term uint64
	next        record.Position // position after the last record it covers
	bytes       uint64          // payload bytes since the beginning of the log
	configIndex uint64
	configLen   uint32
	stateLen    uint32
	bodyCRC     uint32
	reset       bool   // it was installed from a leader, and empties a log that starts below it
	name        string // the name of its file

	// These fields save reading a large checkpoint again and again.
	verified atomic.Pointer[verifiedFile] // nil: unknown
	isCopied atomic.Bool                  // both the file and its copy have verified
}

// verifiedFile is a file whose body has verified.
type verifiedFile struct {
	name   string
	config raft.Configuration
}

// distrust makes the next use of the checkpoint verify its files.
func (c *checkpoint) distrust() {
	c.verified.Store(nil)
	c.isCopied.Store(false)
}

// size returns the length of the file.
func (c *checkpoint) size() int64 { return checkpointHeader + int64(c.configLen) + int64(c.stateLen) }

func (c *checkpoint) id() string { return fmt.Sprintf("%020d-%d", c.index, c.term) }

// fileName returns the correct name of the checkpoint's file.
func (c *checkpoint) fileName() string { return c.id() + checkpointSuffix }

// copyName returns the name of the checkpoint's second copy.
func (c *checkpoint) copyName() string { return c.fileName() + copySuffix }

func (c *checkpoint) start() *commitlog.Start {
	return &commitlog.Start{Index: c.index, Term: c.term, Offset: uint64(c.next)}
}

func (c *checkpoint) meta(config raft.Configuration) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: c.id(), Index: c.index, Term: c.term,
		Configuration: config, ConfigurationIndex: c.configIndex, Size: int64(c.stateLen),
	}
}

func (c *checkpoint) encodeHeader() []byte {
	b := []byte(checkpointMagic)
	var flags uint32
	if c.reset {
		flags |= flagReset
	}
	for _, v := range []uint32{flags, c.configLen, c.stateLen} {
		b = binary.LittleEndian.AppendUint32(b, v)
	}
	for _, v := range []uint64{c.index, c.term, uint64(c.next), c.bytes, c.configIndex} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	b = binary.LittleEndian.AppendUint32(b, c.bodyCRC)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// readHeader decodes the header at the beginning of a file.
func readHeader(f io.ReaderAt) (*checkpoint, error) {
	b := make([]byte, checkpointHeader)
	n, err := f.ReadAt(b, 0)
	if n < len(b) && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read header: %w", err)
	}
	if n < len(b) || string(b[:8]) != checkpointMagic {
		return nil, fmt.Errorf("not a checkpoint")
	}
	if crc32.Checksum(b[:len(b)-4], castagnoli) != binary.LittleEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("header does not verify")
	}
	flags := binary.LittleEndian.Uint32(b[8:])
	// An unknown flag may change what the checkpoint means for the log, as flagReset does.
	if flags&^flagReset != 0 {
		return nil, fmt.Errorf("flags %#x", flags)
	}
	c := &checkpoint{
		reset:       flags&flagReset != 0,
		configLen:   binary.LittleEndian.Uint32(b[12:]),
		stateLen:    binary.LittleEndian.Uint32(b[16:]),
		index:       binary.LittleEndian.Uint64(b[20:]),
		term:        binary.LittleEndian.Uint64(b[28:]),
		next:        record.Position(binary.LittleEndian.Uint64(b[36:])),
		bytes:       binary.LittleEndian.Uint64(b[44:]),
		configIndex: binary.LittleEndian.Uint64(b[52:]),
		bodyCRC:     binary.LittleEndian.Uint32(b[60:]),
	}
	if c.configLen > SmallBytes || c.index == 0 {
		return nil, fmt.Errorf("header is out of bounds")
	}
	return c, nil
}

// DecodeConfiguration is raft.DecodeConfiguration, but returns an error for malformed bytes
// instead of panicking.
func DecodeConfiguration(b []byte) (config raft.Configuration, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("decode configuration: %v", r)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}

// isCheckpoint returns whether a file with that name is a checkpoint or its copy.
func isCheckpoint(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, copySuffix), checkpointSuffix)
}
