package record

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of log.v1.NewJob.
const (
	newJobTopic = iota + 1
	newJobRecord
	newJobCondition
	newJobRequestID
	newJobAt
	newJobDelay
	newJobPriority
	newJobExpected
	newJobDelete
)

var newJobSchema = schema{
	protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.VarintType,
	protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType,
}

// JobOptions is what a log.v1.NewJob has besides its Part.
type JobOptions struct {
	RequestID string
	When
}

// When says when a job runs. At most one field is set.
type When struct {
	At       int64 // Unix nanoseconds; see DelayUntil
	Delay    time.Duration
	Priority Priority
}

// HasJobIDs reports whether any job has a request id.
func HasJobIDs(jobs []JobOptions) bool {
	return slices.ContainsFunc(jobs, func(j JobOptions) bool { return j.RequestID != "" })
}

// ParseAddJobs is ParseSchedule for a log.v1.AddJobsRequest. Each job is a part. If HasJobIDs, each part is a group.
func ParseAddJobs(req []byte, limit int) ([]Part, []JobOptions, error) {
	var jobs []JobOptions
	parts, err := parseGroup(req, limit, Overhead+DueBytes, func(b *batchParser, msg []byte) (Part, error) {
		p, options, err := b.jobPart(msg)
		jobs = append(jobs, options)
		return p, err
	})
	if invalid, ok := errors.AsType[*InvalidError](err); ok {
		if invalid.Field == "parts" {
			return nil, nil, &InvalidError{"jobs", fmt.Sprintf("a call must have 1 to %d jobs", MaxParts)}
		}
		return nil, nil, restate(err, strings.Replace(invalid.Field, "parts", "jobs", 1), invalid.Why)
	}
	if err != nil || !HasJobIDs(jobs) {
		return parts, jobs, err
	}
	if parts[0].Done != nil {
		return nil, nil, &InvalidError{"done", "jobs with request ids are appended one by one, so they cannot finish an input together; omit the ids, since done already makes a retry safe"}
	}
	for i := range parts {
		parts[i].Joined = false
	}
	return parts, jobs, nil
}

// jobPart decodes a log.v1.NewJob.
func (b *batchParser) jobPart(msg []byte) (p Part, job JobOptions, err error) {
	var rec []byte
	err = newJobSchema.each(msg, func(num protowire.Number, data []byte, n uint64) (err error) {
		switch num {
		case newJobTopic:
			err = setTopic(&p.Topic, data)
		case newJobRecord:
			rec = append(rec, data...) // protobuf merges the occurrences of a message
		case newJobCondition:
			err = p.mergeCondition(data)
		case newJobRequestID:
			job.RequestID = string(data)
		case newJobAt:
			job.When = When{At: int64(n)}
		case newJobDelay:
			job.When = When{}
			job.Delay, err = DelayOf("delay_ms", n)
		case newJobPriority:
			job.When = When{}
			job.Priority, err = PriorityOf("priority", n)
		case newJobExpected:
			p.Expected = Offset(n)
			p.Conditional = true
		case newJobDelete:
			p.Delete = n != 0
		}
		return err
	})
	switch {
	case err != nil:
	case len(job.RequestID) > maxID:
		err = &InvalidError{"request_id", fmt.Sprintf("%d bytes exceed the limit of %d", len(job.RequestID), maxID)}
	case p.Delete && job.When != When{}:
		err = &InvalidError{"delete", "a deletion takes effect at once, so it has no due time or priority"}
	case p.AsksForKeys():
		err = CheckKey(KeyField(rec))
	}
	if err != nil {
		return p, job, err
	}
	begin := len(b.records)
	if err := b.addWithKey(rec, nil); err != nil {
		return p, job, restate(err, "record", err.Error())
	}
	p.Count = 1
	p.Records = slices.Clip(b.records[begin:])
	return p, job, p.checkComplete()
}
