package monitor

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
)

// StorageWarnings returns the faults of a node's storage that leave it ready. A restart would cure none of them.
func StorageWarnings(st *replica.Stats) []string {
	warnings := []string{}
	if st.DiskLow || st.RefusesRecords {
		warnings = append(warnings, fmt.Sprintf("the disk is low: %s are free, and the reserve is %s. Enlarge the disk, or free up space outside data_dir. Trimming a topic loses its records",
			syntax.Size(st.DiskFree), syntax.Size(st.DiskReserve)))
	}
	if p := &st.Packs; p.Loss.Files > 0 {
		warnings = append(warnings, p.Loss.Advice)
	} else if p.Corrupt > 0 {
		warnings = append(warnings, fmt.Sprintf("%d packs are corrupt; this node fetches them from its peers", p.Corrupt))
	}
	if st.Packs.Failure != "" {
		warnings = append(warnings, "packing fails: "+st.Packs.Failure)
	}
	return append(warnings, bucketWarnings(&st.Packs.Bucket)...)
}

func packFacts(p *packer.Report) []adminpage.Fact {
	size := func(n int64) string { return syntax.Size(uint64(n)) }
	facts := []adminpage.Fact{
		{Name: "Packs", Value: fmt.Sprintf("%s, %s of them reclaimable", size(p.Bytes), size(p.Reclaimable))},
		{Name: "Unpacked", Value: fmt.Sprintf("%s, from the last %s", size(p.Unpacked), p.UnpackedAge.Round(time.Second))},
	}
	if p.KeyMemory > 0 {
		facts = append(facts, adminpage.Fact{Name: "Index of keys", Value: fmt.Sprintf("%s of memory, %d unpacked records", size(p.KeyMemory), p.UnpackedKeys)})
	}
	if p.MissingBytes > 0 {
		facts = append(facts, adminpage.Fact{Name: "To fetch", Value: fmt.Sprintf("%s in %d packs", size(p.MissingBytes), p.Missing+p.Corrupt)})
	}
	if p.IsPurging {
		facts = append(facts, adminpage.Fact{Name: "Purge", Value: "pending: deleted records may still be on this disk"})
	}
	return append(facts, bucketFacts(&p.Bucket)...)
}

type packMetrics struct {
	descs
	replica Replica

	size, unpacked, age, reclaimable, missing, missingBytes, corrupt, lost, purging, failing *prometheus.Desc
	keyMemory, unpackedKeys                                                                  *prometheus.Desc
}

// PackMetrics returns the gauges of a node's packs.
func PackMetrics(r Replica) prometheus.Collector {
	m := &packMetrics{replica: r}
	m.size = m.add("logd_packs_bytes", "Size of this node's packs and their indexes.")
	m.unpacked = m.add("logd_packs_unpacked_bytes", "Size of the retained records that are not packed yet.")
	m.age = m.add("logd_packs_unpacked_age_seconds", "Age of the oldest record that is not packed yet.")
	m.reclaimable = m.add("logd_packs_reclaimable_bytes", "About how much of the packs is deleted records.")
	m.missing = m.add("logd_packs_missing_files", "Packs and indexes that this node has yet to fetch.")
	m.missingBytes = m.add("logd_packs_missing_bytes", "Size of this node's missing and corrupt packs and indexes.")
	m.corrupt = m.add("logd_packs_corrupt_files", "Packs and indexes of which this node has a corrupt copy.")
	m.lost = m.add("logd_packs_lost_files", "Packs and indexes of which no node has an intact copy.")
	m.purging = m.add("logd_packs_purge_pending", "1 while this node's files may have erased records, or those of a deleted topic.")
	m.failing = m.add("logd_packs_failing", "1 while this node leads and packing, indexing, compaction or a purge fails.")
	m.keyMemory = m.add("logd_keys_memory_bytes", "About how much memory the index of keys takes.")
	m.unpackedKeys = m.add("logd_keys_unpacked_records", "Records with keys that await packing. Produces to topics with keys slow down at a million, and stop at two.")
	return m
}

// Collect implements prometheus.Collector.
func (m *packMetrics) Collect(ch chan<- prometheus.Metric) {
	p := m.replica.Stats().Packs
	purging := 0.0
	if p.IsPurging {
		purging = 1
	}
	gauge(ch, m.size, float64(p.Bytes))
	gauge(ch, m.unpacked, float64(p.Unpacked))
	gauge(ch, m.age, p.UnpackedAge.Seconds())
	gauge(ch, m.reclaimable, float64(p.Reclaimable))
	gauge(ch, m.missing, float64(p.Missing))
	gauge(ch, m.missingBytes, float64(p.MissingBytes))
	gauge(ch, m.corrupt, float64(p.Corrupt))
	gauge(ch, m.lost, float64(p.Loss.Files))
	gauge(ch, m.keyMemory, float64(p.KeyMemory))
	gauge(ch, m.unpackedKeys, float64(p.UnpackedKeys))
	gauge(ch, m.purging, purging)
	gauge(ch, m.failing, float64(min(len(p.Failure), 1)))
}
