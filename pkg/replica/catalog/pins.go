package catalog

// WithPins returns t as its queues see it. Lowest then lies at or below the pinned records, and Read and Locate find those.
// Ask only for pinned offsets below the floor: another one may give ErrRestoring. A read may also return unpinned records,
// and holes, which are batches without Records.
func (t Topic) WithPins() Topic {
	if t.seesPins = true; t.HasPins() {
		t.Floor = t.Pins.Floor
	}
	return t
}
