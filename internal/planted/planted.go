// Package planted names bugs that tests switch on in production code, to see
// that some check catches each.
//
// Invariant: the zero value plants no bug. A program that ships never sets one, and another module
// cannot name the type.
//
// test/crash plants the storage bugs. If a faulty filesystem can simulate a bug, test/crash plants it in
// the filesystem instead, which costs production code nothing.
package planted

// Storage lists the bugs for pkg/commitlog.
type Storage struct {
	// CutAnyDamage: recovery treats any damaged frame of the last segment as a torn tail, and cuts there.
	CutAnyDamage bool
	// SkipDamage: recovery continues past a frame that does not verify.
	SkipDamage bool
	// AppendAfterCut: a truncation leaves the cut bytes in the file, and later appends overwrite them.
	AppendAfterCut bool
	// UnseededHeaders: the CRC of a frame's header does not depend on the segment, so the header also
	// verifies at the same place in any other segment.
	UnseededHeaders bool
	// CutCommitted: a truncation reaches entries known to be committed.
	CutCommitted bool
	// TrustPayloads: the CRC of a payload is not checked.
	TrustPayloads bool
	// TrustOffsets: the CRC of a record of the offset index is not checked.
	TrustOffsets bool
	// WrongSkip: a skip pointer leads to the batch just before its own, whatever that batch's topic is.
	// Reads stay correct, and report the index as damaged.
	WrongSkip bool
	// TrustLinks: a pointer of the offset index is followed to any batch. With
	// WrongSkip, a reader gets records of another topic.
	TrustLinks bool
}
