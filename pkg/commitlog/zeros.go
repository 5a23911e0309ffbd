package commitlog

// zeroPart limits zeros ahead to small writes: at least this many must fit into Options.ZeroAheadBytes.
const zeroPart = 4

// zerosAhead decides how many zeros a write adds after its frames.
//
// ext4 and XFS mark preallocated blocks as unwritten. A sync after the first write to such a block also has to
// commit the filesystem's journal, which takes a second flush of the disk. With zeros ahead, one sync pays that for
// many. The file's contents stay the same, since unwritten blocks read as zeros too.
//
// The disk gets those bytes twice, which would cost a large write more than the journal does.
type zerosAhead struct {
	segment uint64 // the id of the segment that got the last zeros
	end     int64  // the place after them
	small   int64  // bytes of frames since the last large write
}

// next counts n bytes of frames that end at that place in s, and returns the number of zeros to add.
// They begin short after a large write, so that few are wasted if another follows.
func (z *zerosAhead) next(s *segment, end, n, most int64) int64 {
	if n > most/zeroPart {
		z.small = 0
		return 0
	}
	z.small += n
	if z.segment == s.id && end <= z.end {
		return 0
	}
	z.segment, z.end = s.id, min(end+min(z.small, most), s.size)
	return z.end - end
}
