// Package jobbatch has what clients, proxies and nodes share about Jobs.Add: the parser of a large call, the error of each job, and
// the outcome of several attempts.
package jobbatch

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/record"
)

// MaxJobs is the most jobs in one call to a proxy. It exceeds the parts of a batch, so that an import need not wait for a commit
// after every 64 jobs.
const MaxJobs = 1024

// fieldJobs is the number of log.v1.AddJobsRequest.jobs.
const fieldJobs = 1

// Parse is record.ParseAddJobs, but accepts up to MaxJobs jobs that neither finish an input nor have a condition or a deletion.
// With request ids, each job is a part, so they need several batches. Without them the jobs stay one atomic group, in which
// neighbours with the same topic and due time or priority share a part.
func Parse(req []byte, limit int) (parts []record.Part, ids []string, _ error) {
	requests := split(req)
	if len(requests) < 2 {
		return record.ParseAddJobs(req, limit)
	}
	for _, request := range requests {
		next, nextIDs, err := record.ParseAddJobs(request, limit)
		if err != nil {
			return nil, nil, renumber(err, len(parts))
		}
		if nextIDs == nil {
			nextIDs = make([]string, len(next))
		}
		parts = append(parts, next...)
		ids = append(ids, nextIDs...)
		if len(parts) > MaxJobs {
			return nil, nil, invalid("a call must have 1 to %d jobs", MaxJobs)
		}
	}
	if err := check(parts); err != nil {
		return nil, nil, err
	}
	if cmp.Or(ids...) == "" {
		parts, err := merge(parts)
		return parts, nil, err
	}
	for i := range parts {
		parts[i].Joined = false
	}
	return parts, ids, nil
}

// split cuts req into requests of record.MaxParts jobs. It returns nil if req has anything but jobs.
func split(req []byte) (requests [][]byte) {
	begin, count := 0, 0
	for end := 0; end < len(req) && len(requests) <= MaxJobs/record.MaxParts; {
		number, _, size := protowire.ConsumeField(req[end:])
		if size < 0 || number != fieldJobs {
			return nil
		}
		end += size
		count++
		if count%record.MaxParts == 0 || end == len(req) {
			requests = append(requests, req[begin:end:end])
			begin = end
		}
	}
	return requests
}

// renumber returns err with the job's index in the whole call, of which so many jobs precede the refused request.
func renumber(err error, before int) error {
	refusal, ok := errors.AsType[*record.InvalidError](err)
	if !ok {
		return err
	}
	var index int
	if _, err := fmt.Sscanf(refusal.Field, "jobs[%d]", &index); err == nil {
		_, rest, _ := strings.Cut(refusal.Field, "]")
		refusal.Field = fmt.Sprintf("jobs[%d]%s", before+index, rest)
	}
	return err
}

// check refuses jobs that cannot be in a large call.
func check(parts []record.Part) error {
	size := 0
	for i := range parts {
		p := &parts[i]
		// Deletions and conditions on keys take another appender, where later jobs could overtake them.
		if p.AsksForKeys() || p.Conditional {
			return invalid("a call with a condition or a deletion must have 1 to %d jobs", record.MaxParts)
		}
		rec, _, _ := record.Cut(p.Records)
		size += len(rec) + record.Overhead + record.DueBytes
	}
	if size > record.MaxProduceBatch {
		return invalid("they have %d bytes, and the limit is %d; split the call", size, record.MaxProduceBatch)
	}
	return nil
}

// merge returns the jobs as one group with as few parts as keep their order.
func merge(jobs []record.Part) (parts []record.Part, _ error) {
	for _, job := range jobs {
		if n := len(parts); n > 0 && canShare(&parts[n-1], &job) {
			parts[n-1].Records = append(parts[n-1].Records, job.Records...)
			parts[n-1].Count++
			continue
		}
		if len(parts) == record.MaxParts {
			return nil, invalid("without request ids, the topic, due time or priority may change only %d times in a call; split it", record.MaxParts-1)
		}
		job.Joined = len(parts) > 0
		job.Records = slices.Clip(job.Records) // the next job's record follows in the same array
		parts = append(parts, job)
	}
	return parts, nil
}

func canShare(a, b *record.Part) bool {
	return a.Topic == b.Topic && a.NamesPartition == b.NamesPartition && a.When == b.When && a.IsByKey == b.IsByKey
}

func invalid(format string, args ...any) error {
	return &record.InvalidError{Field: "jobs", Why: fmt.Sprintf(format, args...)}
}
