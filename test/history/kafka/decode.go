package kafka

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// add records a call. If no response has arrived, resp is empty, and only writes are recorded.
func (h *History) add(c Call, req kmsg.Request, resp kmsg.Response) error {
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		return h.addProduce(c, req.(*kmsg.ProduceRequest), resp)
	case *kmsg.FetchResponse:
		return h.addFetch(c, req.(*kmsg.FetchRequest), resp)
	case *kmsg.ListOffsetsResponse:
		h.addEnds(c, req.(*kmsg.ListOffsetsRequest), resp)
	case *kmsg.OffsetCommitResponse:
		h.addCommit(c, req.(*kmsg.OffsetCommitRequest), resp)
	case *kmsg.OffsetFetchResponse:
		h.addCommitReads(c, resp)
	case *kmsg.SyncGroupResponse:
		return h.addOwner(c, req.(*kmsg.SyncGroupRequest), resp)
	case *kmsg.ConsumerGroupHeartbeatResponse:
		h.addConsumer(c, resp)
	case *kmsg.JoinGroupResponse:
		if resp.ErrorCode == 0 && resp.MemberID != "" {
			h.Joins = append(h.Joins, Membership{c.with(0), resp.MemberID, resp.Generation})
		}
	case *kmsg.MetadataResponse:
		for _, t := range resp.Topics {
			h.Lookups = append(h.Lookups, c.with(t.ErrorCode))
		}
	}
	return nil
}

func (h *History) addProduce(c Call, req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse) error {
	for _, sent := range only(req.Topics).Partitions {
		var b kmsg.RecordBatch
		records, err := decodeRecords(sent.Records)
		if err := cmp.Or(err, b.ReadFrom(sent.Records)); err != nil {
			return err
		}
		produce := Produce{Call: c, Producer: Producer{b.ProducerID, b.ProducerEpoch}, Sequence: b.FirstSequence}
		for _, rec := range records {
			produce.Values = append(produce.Values, rec.Value)
		}
		for _, got := range only(resp.Topics).Partitions {
			if got.Partition == sent.Partition {
				produce.Code = got.ErrorCode
				produce.Offset = got.BaseOffset
			}
		}
		p := &h.Partitions[sent.Partition]
		p.Produces = append(p.Produces, produce)
	}
	return nil
}

func (h *History) addFetch(c Call, req *kmsg.FetchRequest, resp *kmsg.FetchResponse) error {
	offsets := map[int32]int64{}
	for _, asked := range only(req.Topics).Partitions {
		offsets[asked.Partition] = asked.FetchOffset
	}
	for _, got := range only(resp.Topics).Partitions {
		records, err := decodeRecords(got.RecordBatches)
		if err != nil {
			return err
		}
		p := &h.Partitions[got.Partition]
		p.Fetches = append(p.Fetches, Fetch{c.with(got.ErrorCode), offsets[got.Partition], got.HighWatermark, records})
	}
	return nil
}

func (h *History) addEnds(c Call, req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	wantsEnd := map[int32]bool{}
	for _, asked := range only(req.Topics).Partitions {
		wantsEnd[asked.Partition] = asked.Timestamp == -1
	}
	for _, got := range only(resp.Topics).Partitions {
		if wantsEnd[got.Partition] {
			p := &h.Partitions[got.Partition]
			p.Ends = append(p.Ends, OffsetRead{c.with(got.ErrorCode), Position{Offset: got.Offset}})
		}
	}
}

func (h *History) addCommit(c Call, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	for _, sent := range only(req.Topics).Partitions {
		commit := Commit{Membership{c, req.MemberID, req.Generation}, Position{sent.Offset, text(sent.Metadata)}}
		for _, got := range only(resp.Topics).Partitions {
			if got.Partition == sent.Partition {
				commit.Code = got.ErrorCode
			}
		}
		p := &h.Partitions[sent.Partition]
		p.Commits = append(p.Commits, commit)
	}
}

func (h *History) addCommitReads(c Call, resp *kmsg.OffsetFetchResponse) {
	results := only(resp.Topics).Partitions
	group := only(resp.Groups) // from version 8
	for _, got := range only(group.Topics).Partitions {
		results = append(results, kmsg.OffsetFetchResponseTopicPartition(got))
	}
	for _, got := range results {
		code := cmp.Or(resp.ErrorCode, group.ErrorCode, got.ErrorCode)
		p := &h.Partitions[got.Partition]
		p.CommitReads = append(p.CommitReads, OffsetRead{c.with(code), Position{got.Offset, text(got.Metadata)}})
	}
}

func (h *History) addConsumer(c Call, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	h.HasEpochs = true
	if resp.ErrorCode != 0 || resp.Assignment == nil {
		return
	}
	for _, partition := range only(resp.Assignment.Topics).Partitions {
		p := &h.Partitions[partition]
		p.Owners = append(p.Owners, Membership{c.with(0), text(resp.MemberID), resp.MemberEpoch})
	}
}

func (h *History) addOwner(c Call, req *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse) error {
	if resp.ErrorCode != 0 || len(resp.MemberAssignment) == 0 {
		return nil
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(resp.MemberAssignment); err != nil {
		return fmt.Errorf("the assignment of %s: %w", req.MemberID, err)
	}
	for _, partition := range only(assignment.Topics).Partitions {
		p := &h.Partitions[partition]
		p.Owners = append(p.Owners, Membership{c.with(0), req.MemberID, req.Generation})
	}
	return nil
}

var decompressor = kgo.DefaultDecompressor()

func decodeRecords(batches []byte) (records []Record, _ error) {
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: batches}, decompressor, nil)
	for _, rec := range got.Records {
		records = append(records, Record{rec.Offset, string(rec.Value)})
	}
	return records, got.Err
}

func (c Call) with(code int16) Call {
	c.Code = code
	return c
}

// only returns the one topic or group of a message, or an empty one.
func only[Topic any](topics []Topic) (none Topic) {
	if len(topics) == 0 {
		return none
	}
	return topics[0]
}

func text(nullable *string) string { return *cmp.Or(nullable, new(string)) }
