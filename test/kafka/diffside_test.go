package kafka_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// diffTimeout is the timeout in requests, in milliseconds.
const diffTimeout = 60_000

// diffSide is Kafka or logd. Each makes up its own ids, so requests and responses have aliases instead.
type diffSide struct {
	t       *testing.T
	brokers []string // they take turns
	turn    int
	idle    map[string][]*rawConn

	members  []string            // the id of m0, m1 and so on
	topicIDs map[string][16]byte // the last id of each name
}

func newDiffSide(t *testing.T, brokers ...string) *diffSide {
	return &diffSide{t: t, brokers: brokers, idle: make(map[string][]*rawConn), topicIDs: make(map[string][16]byte)}
}

// diffReply is an awaited response. It has a connection to itself, since joins and syncs wait for other calls.
type diffReply struct {
	side   *diffSide
	broker string
	conn   *rawConn
	req    kmsg.Request
	frame  chan []byte
	err    error
}

func (s *diffSide) ask(req kmsg.Request) kmsg.Response { return s.send(req).wait() }

func (s *diffSide) send(req kmsg.Request) *diffReply {
	s.turn++
	r := &diffReply{side: s, broker: s.brokers[s.turn%len(s.brokers)], req: req, frame: make(chan []byte, 1)}
	if idle := s.idle[r.broker]; len(idle) > 0 {
		r.conn = idle[0]
		s.idle[r.broker] = idle[1:]
	} else {
		r.conn = dial(s.t, r.broker)
	}
	r.conn.send(s.withOwnIDs(req))
	if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
		// The next request shows when the batch is handled, and whether the connection is still open.
		r.req = &kmsg.FindCoordinatorRequest{CoordinatorKey: "any"}
		r.conn.send(r.req)
	}
	go func() {
		var frame []byte
		frame, r.err = r.conn.readFrame()
		r.frame <- frame
	}()
	return r
}

func (r *diffReply) hasArrived() bool { return len(r.frame) > 0 }

// wait returns nil if the connection has closed, or if no response has come in time.
func (r *diffReply) wait() kmsg.Response {
	s := r.side
	frame := <-r.frame
	if r.err != nil {
		if os.IsTimeout(r.err) {
			s.t.Errorf("%s has not responded to %s", r.broker, diffText(r.req))
		}
		return nil
	}
	key := kmsg.Key(r.req.Key())
	if key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
		s.idle[r.broker] = append(s.idle[r.broker], r.conn)
	}
	frame = frame[4:]
	if r.req.IsFlexible() && key != kmsg.ApiVersions {
		frame = frame[1:]
	}
	resp := r.req.ResponseKind()
	require.NoError(s.t, resp.ReadFrom(frame))
	diffRenameMembers(reflect.ValueOf(resp).Elem(), s.aliasOf)
	if metadata, ok := resp.(*kmsg.MetadataResponse); ok && metadata.Version >= 10 {
		for _, topic := range metadata.Topics {
			if topic.ErrorCode == 0 {
				s.topicIDs[*topic.Topic] = topic.TopicID
			}
		}
	}
	return resp
}

// diffStranger is a member id that no side has given out. The ids that clients choose begin with it.
const diffStranger = "stranger"

// diffByID, beside a topic's name in Metadata, stands for that topic's last id.
var diffByID = [16]byte{1}

func (s *diffSide) aliasOf(id string) string {
	if id == "" || strings.HasPrefix(id, diffStranger) {
		return id
	}
	if !slices.Contains(s.members, id) {
		s.members = append(s.members, id)
	}
	return fmt.Sprint("m", slices.Index(s.members, id))
}

func (s *diffSide) idOf(alias string) string {
	var i int
	if _, err := fmt.Sscanf(alias, "m%d", &i); err != nil || i >= len(s.members) {
		return alias
	}
	return s.members[i]
}

func (s *diffSide) withOwnIDs(req kmsg.Request) kmsg.Request {
	own := kmsg.RequestForKey(req.Key())
	own.SetVersion(req.GetVersion())
	require.NoError(s.t, own.ReadFrom(req.AppendTo(nil)))
	diffRenameMembers(reflect.ValueOf(own).Elem(), s.idOf)
	if metadata, ok := own.(*kmsg.MetadataRequest); ok {
		for i, topic := range metadata.Topics {
			if topic.TopicID == diffByID {
				metadata.Topics[i] = kmsg.MetadataRequestTopic{TopicID: cmp.Or(s.topicIDs[*topic.Topic], diffByID)}
			}
		}
	}
	return own
}

func diffRenameMembers(message reflect.Value, rename func(string) string) {
	for field, v := range message.Fields() {
		switch {
		case v.Kind() == reflect.String && (field.Name == "MemberID" || field.Name == "LeaderID"):
			v.SetString(rename(v.String()))
		case diffIsList(v):
			for i := range v.Len() {
				diffRenameMembers(v.Index(i), rename)
			}
		}
	}
}

func diffIsList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// diffFields is a normalized response: values by paths like /Topics:t0/Partitions:1/ErrorCode. Lists lose their order.
type diffFields map[string]string

func diffFlatten(prefix string, req kmsg.Request, resp kmsg.Response) diffFields {
	fields := make(diffFields)
	// Lists of everything include the names of other tests.
	switch resp := resp.(type) {
	case nil:
		return fields
	case *kmsg.MetadataResponse:
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
			return t.ErrorCode == 0 && !strings.HasPrefix(*t.Topic, prefix)
		})
	case *kmsg.ListGroupsResponse:
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !strings.HasPrefix(g.Group, prefix) })
	case *kmsg.ConsumerGroupDescribeResponse:
		diffSortConsumers(resp)
	case *kmsg.FetchResponse:
		diffDecodeBatches(req.(*kmsg.FetchRequest), resp)
	}
	fields.addStruct("", reflect.ValueOf(resp).Elem())
	return fields
}

// diffDecodeBatches replaces batches with the records that a consumer gets. A tight limit guarantees only the first.
func diffDecodeBatches(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
	for _, topic := range resp.Topics {
		asked := req.Topics[slices.IndexFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.Topic == topic.Topic })].Partitions
		for i := range topic.Partitions {
			p := &topic.Partitions[i]
			if len(p.RecordBatches) == 0 {
				continue
			}
			from := asked[slices.IndexFunc(asked, func(a kmsg.FetchRequestTopicPartition) bool { return a.Partition == p.Partition })]
			got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from.FetchOffset}, p, kgo.DefaultDecompressor(), nil)
			p.RecordBatches = fmt.Append(nil, got.Err)
			for _, r := range got.Records {
				p.RecordBatches = fmt.Appendf(p.RecordBatches, " %d@%d/%d %s=%s",
					r.Offset, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), diffValue(r.Key), diffValue(r.Value))
				for _, h := range r.Headers {
					p.RecordBatches = fmt.Appendf(p.RecordBatches, ",%q:%s", h.Key, diffValue(h.Value))
				}
				if min(req.MaxBytes, from.PartitionMaxBytes) < diffFetchBytes {
					break
				}
			}
		}
	}
}

func (f diffFields) addStruct(path string, message reflect.Value) {
	f[path] = "present"
	for field, v := range message.Fields() {
		at := path + "/" + field.Name
		if v.Type() == reflect.TypeFor[kmsg.Assignment]() {
			f.addStruct(at, v)
			continue
		}
		if !diffIsList(v) {
			f[at] = diffValue(v.Interface())
			continue
		}
		for i := range v.Len() {
			item := at + ":" + diffItemName(v.Index(i))
			// Kafka may list a topic's partitions in several items.
			for f[item] != "" && !v.Index(i).FieldByName("Partitions").IsValid() {
				item += "+"
			}
			f.addStruct(item, v.Index(i))
		}
	}
}

func diffItemName(item reflect.Value) string {
	for _, name := range []string{"Topic", "Partition", "Group", "MemberID", "ResourceName", "Name", "Key", "ApiKey"} {
		if v := reflect.Indirect(item.FieldByName(name)); v.IsValid() {
			return strings.NewReplacer("/", "_", " ", "_").Replace(fmt.Sprint(v))
		}
	}
	return ""
}

func diffValue(value any) string {
	switch v := value.(type) {
	case string:
		return fmt.Sprintf("%q", v)
	case *string:
		if v == nil {
			return "null"
		}
		return fmt.Sprintf("%q", *v)
	case []byte:
		if v == nil {
			return "null"
		}
		return fmt.Sprintf("%q", v)
	case [16]byte:
		if v == [16]byte{} {
			return "zero"
		}
		return "id"
	}
	return fmt.Sprint(value)
}

// diffCompare returns a line for each difference. An item that one side lacks gets one line for all its fields.
func diffCompare(kafka, logd diffFields) (lines []string) {
	all := maps.Clone(kafka)
	maps.Copy(all, logd)
	for path := range all {
		parent := path[:max(0, strings.LastIndex(path, "/"))]
		if kafka[path] != logd[path] && (path == "" || kafka[parent] == logd[parent]) {
			lines = append(lines, fmt.Sprintf("%s kafka=%s logd=%s", cmp.Or(path, "/"), cmp.Or(kafka[path], "absent"), cmp.Or(logd[path], "absent")))
		}
	}
	slices.Sort(lines)
	return lines
}
