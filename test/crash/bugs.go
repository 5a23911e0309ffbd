package main

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"path"
	"strings"
)

// bug is a missing or misordered filesystem operation. A disk that skips or alters the operation and still reports
// success simulates it. The folder planted has the bugs that need a change of the code.
type bug struct {
	name, description string
	newHook           func() faultHook
}

// skipOp skips one kind of operation on files with the suffix.
func skipOp(kind, suffix string) func() faultHook {
	return func() faultHook {
		return func(_ *disk, e *event) bool { return e.kind == kind && strings.HasSuffix(e.name, suffix) }
	}
}

func bugs() []bug {
	return []bug{
		{"ack before fsync", "entries are acknowledged when they are written", skipOp("sync", ".seg")},
		{"sealed without fsync", "the segment that a roll ends is not synced", sealUnsynced},
		{"header without fsync", "a new segment gets its name before its header is synced", skipOp("sync", ".free")},
		{"name without fsync", "the directory is not synced when a segment gets its name", nameUnsynced},
		{"removal without fsync", "the directory is not synced between the removals of a truncation", removalUnsynced},
		{"tail not rewritten", "recovery does not rewrite the data that it finds in the page cache", rewriteSkipped},
		{"durable end not lowered", "a truncation does not lower the durable end first", skipOp("sync", "durable-end")},
		{"start last", "the start record is written when the segments below it are gone", startLast},
		{"nothing outlawed", "a reset does not invalidate the files of the emptied log", omitFloor},
		{"checkpoint without fsync", "a checkpoint gets its name before it is synced", skipOp("sync", ".ckp.tmp")},
		{"vote without fsync", "a vote is given before it is synced", skipOp("sync", "raft-state")},
		{"offsets without fsync", "a checkpoint does not sync the offset index", skipOp("sync", ".off")},
	}
}

func findBug(name string) (bug, bool) {
	for _, b := range bugs() {
		if b.name == name {
			return b, true
		}
	}
	return bug{}, false
}

// sealUnsynced skips the sync after the truncation of a segment that was just written to.
func sealUnsynced() faultHook {
	const written, sealed = 1, 2
	return func(_ *disk, e *event) bool {
		if !strings.HasSuffix(e.name, ".seg") || e.file == nil {
			return false
		}
		switch e.kind {
		case "write":
			e.file.hookState = written
		case "truncate":
			if e.file.hookState == written {
				e.file.hookState = sealed
			}
		case "sync":
			skip := e.file.hookState == sealed
			e.file.hookState = 0
			return skip
		}
		return false
	}
}

func nameUnsynced() faultHook {
	return dirUnsynced(func(e *event) bool { return e.kind == "rename" && strings.HasSuffix(e.to, ".seg") })
}

func removalUnsynced() faultHook {
	return dirUnsynced(func(e *event) bool { return e.kind == "remove" && strings.HasSuffix(e.name, ".seg") })
}

// dirUnsynced skips the first directory sync that follows each event for which the given function returns true.
func dirUnsynced(after func(*event) bool) faultHook {
	skip := false
	return func(_ *disk, e *event) bool {
		if e.kind == "syncdir" && skip {
			skip = false
			return true
		}
		skip = skip || after(e)
		return false
	}
}

// rewriteSkipped skips writes of bytes that the segment already has.
func rewriteSkipped() faultHook {
	return func(_ *disk, e *event) bool {
		if e.kind != "write" || !strings.HasSuffix(e.name, ".seg") {
			return false
		}
		b := make([]byte, len(e.data))
		n, _ := e.file.File.ReadAt(b, e.off) // a short read counts as different
		return n == len(b) && bytes.Equal(b, e.data)
	}
}

// startLast delays the renames of the start record and its copy until the directory sync that follows a removal.
func startLast() faultHook {
	var held []event
	removed := false
	return func(d *disk, e *event) bool {
		isStartRecord := e.to == "start" || e.to == "start.copy" && len(held) > 0
		switch {
		case e.kind == "rename" && isStartRecord:
			held = append(held, *e)
			return true
		case e.kind == "remove" && strings.HasSuffix(e.name, ".seg"):
			removed = true
			return false
		case len(held) == 0 || e.kind != "syncdir":
			return false
		case !removed:
			return true
		}
		failed := false
		for _, h := range held {
			if d.rename(path.Join(h.dir, h.name), path.Join(h.dir, h.to)) != nil {
				failed = true
			}
		}
		held, removed = nil, false
		return failed
	}
}

// omitFloor writes start records, and headers of the offset index, as if no
// log had ever been emptied.
func omitFloor() faultHook {
	patch := func(data []byte, floor, end int) []byte {
		b := bytes.Clone(data)
		clear(b[floor : floor+8])
		binary.LittleEndian.PutUint32(b[end:], crc32.Checksum(b[:end], castagnoli))
		return b
	}
	return func(_ *disk, e *event) bool {
		switch {
		case e.kind != "write" || e.off != 0:
		case bytes.HasPrefix(e.data, []byte("LOGDSTA1")):
			e.data = patch(e.data, 32, 48)
		case bytes.HasPrefix(e.data, []byte("LOGDOFF1")):
			e.data = patch(e.data, 16, 24)
		}
		return false
	}
}
