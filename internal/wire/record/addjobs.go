package record

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	newJobByKey
)

var newJobSchema = schema{
	protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.VarintType,
	protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType,
}

// ParseAddJobs is ParseSchedule for a log.v1.AddJobsRequest. Each job is a part. If any job has a request id, each part is a
// group, and ids has the id of each job, or "". Otherwise ids is nil.
func ParseAddJobs(req []byte, limit int) (_ []Part, ids []string, _ error) {
	parts, err := parseGroup(req, limit, Overhead+DueBytes, func(b *batchParser, msg []byte) (Part, error) {
		p, id, err := b.jobPart(msg)
		ids = append(ids, id)
		return p, err
	})
	if invalid, ok := errors.AsType[*InvalidError](err); ok {
		if invalid.Field == "parts" {
			return nil, nil, &InvalidError{"jobs", fmt.Sprintf("a call must have 1 to %d jobs", MaxParts)}
		}
		return nil, nil, restate(err, strings.Replace(invalid.Field, "parts", "jobs", 1), invalid.Why)
	}
	if err != nil || cmp.Or(ids...) == "" {
		return parts, nil, err
	}
	if parts[0].Done != nil {
		return nil, nil, &InvalidError{"done", "jobs with request ids are appended one by one, so they cannot finish an input together; omit the ids, since done already makes a retry safe"}
	}
	for i := range parts {
		parts[i].Joined = false
	}
	return parts, ids, nil
}

// jobPart decodes a log.v1.NewJob.
func (b *batchParser) jobPart(msg []byte) (p Part, id string, err error) {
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
			id = string(data)
		case newJobAt:
			p.When = When{At: int64(n)}
		case newJobDelay:
			p.When, err = whenAfter(n)
		case newJobPriority:
			p.When, err = whenAtPriority(n)
		case newJobExpected:
			p.Expected = Offset(n)
			p.Conditional = true
		case newJobDelete:
			p.Delete = n != 0
		case newJobByKey:
			p.IsByKey = n != 0
		}
		return err
	})
	switch {
	case err != nil:
	case len(id) > maxID:
		err = &InvalidError{"request_id", fmt.Sprintf("%d bytes exceed the limit of %d", len(id), maxID)}
	case p.AsksForKeys():
		err = CheckKey(KeyField(rec))
	}
	if err != nil {
		return p, id, err
	}
	begin := len(b.records)
	if err := b.addWithKey(rec, nil); err != nil {
		return p, id, restate(err, "record", err.Error())
	}
	p.IsByKey = p.IsByKey && len(KeyField(rec)) > 0 && !p.AsksForKeys() // as in keyPart
	p.Count = 1
	p.Records = slices.Clip(b.records[begin:])
	return p, id, p.checkComplete()
}
