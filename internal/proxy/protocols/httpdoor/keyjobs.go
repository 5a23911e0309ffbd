package httpdoor

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyPart is a write to one key, and when queues deliver its records. The records are encoded in its unknown fields.
type keyPart struct {
	*logv1.KeyRecords
	due recordjson.Due
}

// writeKeys calls Keys.Append, or Jobs.Add if a part has a due time or a priority.
func (b *backend) writeKeys(ctx context.Context, parts []keyPart, done string) (*logv1.AppendKeysResponse, error) {
	req := &logv1.AppendKeysRequest{Done: done}
	for _, part := range parts {
		if part.due.IsSet {
			return b.addKeyJobs(ctx, parts, done)
		}
		req.Parts = append(req.Parts, part.KeyRecords)
	}
	resp := new(logv1.AppendKeysResponse)
	return resp, b.call(ctx, logv1.Keys_Append_FullMethodName, req, resp)
}

func (b *backend) addKeyJobs(ctx context.Context, parts []keyPart, done string) (_ *logv1.AppendKeysResponse, err error) {
	var jobs []*logv1.NewJob
	lastJobs := make([]int, len(parts))
	for i, part := range parts {
		jobs, err = part.appendJobs(jobs)
		if err != nil {
			return nil, apierr.Invalid{Field: fmt.Sprintf("part %d", i+1), Why: err.Error()}
		}
		lastJobs[i] = len(jobs) - 1
	}
	added, err := b.addJobs(ctx, done, jobs...)
	if err != nil {
		return nil, err
	}
	resp := new(logv1.AppendKeysResponse)
	for part, i := range lastJobs {
		r := added.GetResults()[i]
		resp.Offsets = append(resp.Offsets, r.GetOffset())
		resp.TopicIds = append(resp.TopicIds, r.GetTopicId())
		resp.Duplicate = r.GetDuplicate()
		if r.Partition != nil { // the caller asks only for the last record's
			resp.Placements = append(resp.Placements, &logv1.Placement{Part: uint32(part), Partition: r.GetPartition(), Offset: r.GetOffset(), Records: []uint32{0}})
		}
	}
	return resp, nil
}

// appendJobs appends a job for each of the part's records. The first has the condition, since all of them are one group.
func (p keyPart) appendJobs(jobs []*logv1.NewJob) ([]*logv1.NewJob, error) {
	first := len(jobs)
	records := []byte(p.ProtoReflect().GetUnknown())
	if p.GetDelete() == (len(records) > 0) {
		return nil, errors.New(`give either records or "delete":true`)
	}
	if p.GetDelete() {
		jobs = append(jobs, &logv1.NewJob{Topic: p.GetTopic(), Record: &logv1.Record{Key: p.GetKey()}, Delete: true})
	}
	for len(records) > 0 && len(jobs) <= record.MaxParts {
		var rec []byte
		_, rec, records, _ = nextField(records)
		line := recordjson.Line{Record: encodedRecord(rec), Due: p.due}
		switch own := record.KeyField(rec); {
		case len(own) == 0:
			line.Record.Key = p.GetKey()
		case len(p.GetKey()) > 0 && !bytes.Equal(own, p.GetKey()):
			return nil, errors.New("a record's key differs from the part's; leave it empty, or use one part for each key")
		}
		job := line.Job(p.GetTopic())
		job.ByKey = len(p.GetKey()) > 0
		jobs = append(jobs, job)
	}
	if len(jobs) > record.MaxParts {
		return nil, fmt.Errorf("a batch with due or priority has at most %d records; split it", record.MaxParts)
	}
	jobs[first].Condition = p.GetCondition()
	return jobs, nil
}
