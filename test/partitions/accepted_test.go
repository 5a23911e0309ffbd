package partitions

// difference is a way in which a reader's records may differ from the writes. Any other difference fails the test.
type difference struct {
	why     string
	applies func(*twin) bool
}

var (
	copiedTombstones = difference{
		why:     "a deletion also puts a tombstone into each other partition that has the key, for the readers of single partitions",
		applies: func(tw *twin) bool { return tw.partitions > 1 },
	}
	replacedRecords = difference{
		why:     "compaction deletes a replaced record or leaves it, depending on the partitions in which the key lies",
		applies: func(*twin) bool { return true },
	}

	accepted = []difference{copiedTombstones, replacedRecords}
)
