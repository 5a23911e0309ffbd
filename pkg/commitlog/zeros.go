package commitlog

// Only small writes are followed by zeros. A write is small if it has at most Options.ZeroAheadBytes/smallWriteDivisor
// bytes.
const smallWriteDivisor = 4

// zerosAhead decides how many zeros a write adds after its frames.
//
// ext4 and XFS mark preallocated blocks as unwritten. A sync after the first write to such a block also has to
// commit the filesystem's journal, which takes a second flush of the disk. If zeros are written ahead, one sync pays
// that cost for many later ones. The file's contents stay the same, since unwritten blocks read as zeros too.
//
// The zeroed range is written twice, first with zeros and then with frames. For a large write, that would cost more
// than the journal commit.
type zerosAhead struct {
	segment         uint64 // the id of the segment that got the last zeros
	end             int64  // the byte offset after them
	smallWriteBytes int64  // bytes of frames since the last large write
}

// next records a write of n bytes of frames that ends at the given byte offset in s, and returns the number of zeros to add.
// After a large write that number starts small, so that few zeros are wasted if another large write follows.
func (z *zerosAhead) next(s *segment, end, n, maxZeros int64) int64 {
	if n > maxZeros/smallWriteDivisor {
		z.smallWriteBytes = 0
		return 0
	}
	z.smallWriteBytes += n
	if z.segment == s.id && end <= z.end {
		return 0
	}
	z.segment = s.id
	z.end = min(end+min(z.smallWriteBytes, maxZeros), s.size)
	return z.end - end
}
