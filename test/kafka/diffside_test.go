package kafka_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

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

	members     []string              // the id of m0, m1 and so on
	topicIDs    map[string][][16]byte // the ids that each name has had, from the last to the first
	appendTimes []int64               // the time of diffAppendTime(0), diffAppendTime(1) and so on
}

func newDiffSide(t *testing.T, brokers ...string) *diffSide {
	return &diffSide{t: t, brokers: brokers, idle: make(map[string][]*rawConn), topicIDs: make(map[string][][16]byte)}
}

// diffReply is an awaited response. It has a connection to itself, since joins and syncs wait for other calls.
type diffReply struct {
	side   *diffSide
	broker string
	conn   *rawConn
	req    kmsg.Request
	sentAt time.Time
	frame  chan []byte
	err    error
}

func (s *diffSide) ask(req kmsg.Request) kmsg.Response { return s.send(req).wait() }

func (s *diffSide) send(req kmsg.Request) *diffReply {
	s.turn++
	r := &diffReply{side: s, broker: s.brokers[s.turn%len(s.brokers)], req: req, sentAt: time.Now(), frame: make(chan []byte, 1)}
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
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		s.noteTopicIDs(resp)
	case *kmsg.FetchResponse:
		s.nameTopics(r.req.(*kmsg.FetchRequest), resp)
	case *kmsg.ProduceResponse:
		s.aliasAppendTimes(resp, r.sentAt)
	case *kmsg.ListOffsetsResponse:
		for _, topic := range resp.Topics {
			for i, p := range topic.Partitions {
				topic.Partitions[i].Timestamp = s.aliasOfTime(p.Timestamp)
			}
		}
	}
	return resp
}

func (s *diffSide) noteTopicIDs(resp *kmsg.MetadataResponse) {
	for _, topic := range resp.Topics {
		if resp.Version >= 10 && topic.ErrorCode == 0 && !slices.Contains(s.topicIDs[*topic.Topic], topic.TopicID) {
			s.topicIDs[*topic.Topic] = slices.Insert(s.topicIDs[*topic.Topic], 0, topic.TopicID)
		}
	}
}

// nameTopics gives each topic that was fetched by id the name that it has in the request.
func (s *diffSide) nameTopics(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
	for i := range resp.Topics {
		for _, asked := range req.Topics {
			if req.Version >= 13 && resp.Topics[i].TopicID == s.topicID(asked.Topic, asked.TopicID) {
				resp.Topics[i].Topic = asked.Topic
			}
		}
	}
}

// diffAppendTime is the alias of the nth time that a side has given to a batch. One more stands for a millisecond later.
func diffAppendTime(n int) int64 { return 5e12 + 2*int64(n) }

// aliasAppendTimes gives a new alias only to a time within the call, so that any other time shows as a difference.
func (s *diffSide) aliasAppendTimes(resp *kmsg.ProduceResponse, sentAt time.Time) {
	for _, topic := range resp.Topics {
		for i, p := range topic.Partitions {
			if p.LogAppendTime >= sentAt.UnixMilli() && p.LogAppendTime <= time.Now().UnixMilli() {
				s.appendTimes = append(s.appendTimes, p.LogAppendTime)
			}
			topic.Partitions[i].LogAppendTime = s.aliasOfTime(p.LogAppendTime)
		}
	}
}

func (s *diffSide) aliasOfTime(millis int64) int64 {
	if n := slices.Index(s.appendTimes, millis); n >= 0 {
		return diffAppendTime(n)
	}
	return millis
}

func (s *diffSide) timeOf(alias int64) int64 {
	if alias < diffAppendTime(0) || alias >= diffAppendTime(len(s.appendTimes)) {
		return alias
	}
	return s.appendTimes[(alias-diffAppendTime(0))/2] + alias%2
}

// diffStranger is a member id that no side has given out. The ids that clients choose begin with it.
const diffStranger = "stranger"

// Beside a topic's name in Metadata or Fetch, these stand for that topic's last id, and for the one before.
var diffByID, diffByFormerID = [16]byte{1}, [16]byte{2}

// topicID resolves an alias. If the name has had no such id, it returns one that no side has given out.
func (s *diffSide) topicID(name string, alias [16]byte) [16]byte {
	age := slices.Index([][16]byte{diffByID, diffByFormerID}, alias)
	if age < 0 {
		return alias
	}
	if age < len(s.topicIDs[name]) {
		return s.topicIDs[name][age]
	}
	sum := sha256.Sum256([]byte(name))
	return [16]byte(sum[:])
}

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
	switch own := own.(type) {
	case *kmsg.MetadataRequest:
		for i, topic := range own.Topics {
			if topic.TopicID == diffByID {
				own.Topics[i] = kmsg.MetadataRequestTopic{TopicID: s.topicID(*topic.Topic, diffByID)}
			}
		}
	case *kmsg.FetchRequest:
		for i, topic := range req.(*kmsg.FetchRequest).Topics {
			own.Topics[i].TopicID = s.topicID(topic.Topic, topic.TopicID)
		}
	case *kmsg.ListOffsetsRequest:
		for _, topic := range own.Topics {
			for i, p := range topic.Partitions {
				topic.Partitions[i].Timestamp = s.timeOf(p.Timestamp)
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

func (s *diffSide) flatten(prefix string, req kmsg.Request, resp kmsg.Response) diffFields {
	fields := make(diffFields)
	// Lists of everything include the names of other tests.
	switch resp := resp.(type) {
	case nil:
		return fields
	case *kmsg.MetadataResponse:
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
			return len(req.(*kmsg.MetadataRequest).Topics) == 0 && !strings.HasPrefix(*t.Topic, prefix)
		})
	case *kmsg.ListGroupsResponse:
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !strings.HasPrefix(g.Group, prefix) })
	case *kmsg.ConsumerGroupDescribeResponse:
		diffSortConsumers(resp)
	case *kmsg.FetchResponse:
		s.decodeBatches(req.(*kmsg.FetchRequest), resp)
	}
	fields.addStruct("", reflect.ValueOf(resp).Elem())
	return fields
}

// decodeBatches replaces batches with the records that a consumer gets. A tight limit guarantees only the first.
func (s *diffSide) decodeBatches(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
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
					r.Offset, s.aliasOfTime(r.Timestamp.UnixMilli()), r.Attrs.TimestampType(), diffValue(r.Key), diffValue(diffShorten(r.Value)))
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

// diffShorten replaces a large value with its size and its hash.
func diffShorten(value []byte) []byte {
	if len(value) < 1000 {
		return value
	}
	return fmt.Appendf(nil, "%d bytes %x", len(value), sha256.Sum256(value))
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
