package slowness

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Report is what a follower tells its leader. It leaves out the CPU time that the follower uses.
type Report struct {
	Speed
	// CanLead is true if the follower is healthy, and has not recently given up leadership because of a fault of its own.
	CanLead bool
	// Cooldown is the rest of the cluster's cooldown, as far as the follower knows.
	Cooldown time.Duration
}

// A report is a list of decimal numbers. A later version may append more, which this one skips.
//
//	<Late, µs>:<Sync, µs>:<SyncBytes>:<CPU.Limit>:<CanLead, 0 or 1>:<Cooldown, ms>
const (
	reportFields = 6
	// fieldBits limits a number, so that the rule's products cannot overflow. It allows for syncs of an hour.
	fieldBits = 32
)

// Encode returns the report as text.
func (r Report) Encode() string {
	canLead := 0
	if r.CanLead {
		canLead = 1
	}
	return fmt.Sprintf("%d:%d:%d:%d:%d:%d", r.Late.Microseconds(), r.Sync.Microseconds(), r.SyncBytes, r.CPU.Limit, canLead, r.Cooldown.Milliseconds())
}

// ParseReport reads the result of Encode. It returns nil for any other text, such as the empty one of a follower
// that sends no reports.
func ParseReport(text string) *Report {
	fields := strings.SplitN(text, ":", reportFields+1)
	if len(fields) < reportFields {
		return nil
	}
	var n [reportFields]int64
	for i := range n {
		v, err := strconv.ParseUint(fields[i], 10, fieldBits)
		if err != nil {
			return nil
		}
		n[i] = int64(v)
	}
	return &Report{
		Speed: Speed{
			Late: time.Duration(n[0]) * time.Microsecond, Sync: time.Duration(n[1]) * time.Microsecond, SyncBytes: n[2],
			CPU: CPU{Limit: n[3]},
		},
		CanLead: n[4] == 1, Cooldown: time.Duration(n[5]) * time.Millisecond,
	}
}
