package main

import (
	"bytes"

	"github.com/logd-io/logd/internal/base/compressed"
)

// Some entries end with a Zstandard frame, which their last batch publishes. The frame depends only on the entry's first bytes,
// so the model need not remember it.

const (
	// entryHeadBytes is the size of the index and the variant, with which each entry's data begins.
	entryHeadBytes = 9
	// minFramedBytes is the size of an entry whose last third has space for a frame.
	minFramedBytes = 150
)

// hasFrame reports whether an entry's data ends with a frame.
func hasFrame(data []byte) bool { return len(data) >= minFramedBytes && data[entryHeadBytes-1]%2 == 0 }

// framedRecords returns the contents of that frame. They exceed 2 KiB, since the index stores such a size in two places.
func framedRecords(data []byte) []byte { return bytes.Repeat(data[:entryHeadBytes], 250) }

func frameOf(data []byte) []byte { return compressed.Append(nil, framedRecords(data)) }
