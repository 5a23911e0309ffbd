package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// logDirName stands for the nodes' directories, whose paths are no concern of clients.
	logDirName = "/logd"
	// logDirEntryBytes is the encoded size of a partition, or of a topic without its name.
	logDirEntryBytes = 24
)

// describeLogDirs reports what partitions take on the leader. It omits those that are missing or that the client may not see.
func (r *request) describeLogDirs(ctx context.Context, req *kmsg.DescribeLogDirsRequest) (response, error) {
	return r.buildWithin(ctx, func(tally *topicTally) (_ kmsg.Response, err error) {
		list := logDirList{topicQuery: topicQuery{request: r, tally: tally, withSizes: true}}
		if req.Topics == nil {
			err = list.all(ctx, func(t *topicDescription) error { return list.add(t, func(int32) bool { return true }) })
		} else {
			err = list.addNamed(ctx, req.Topics)
		}
		return &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{{Dir: logDirName, Topics: list.topics}}}, err
	})
}

// logDirList collects the topics of a response.
type logDirList struct {
	topicQuery
	topics []kmsg.DescribeLogDirsResponseDirTopic
}

func (l *logDirList) addNamed(ctx context.Context, requested []kmsg.DescribeLogDirsRequestTopic) error {
	var selectors []*topicSelector
	partitions := make(map[string][]int32)
	for _, t := range requested {
		if err := l.tally.add(topicItemBytes+8*len(t.Partitions), 0); err != nil {
			return err
		}
		if _, ok := partitions[t.Topic]; !ok && checkTopicName(t.Topic) == nil {
			selectors = append(selectors, &topicSelector{Name: t.Topic})
		}
		partitions[t.Topic] = append(partitions[t.Topic], t.Partitions...)
	}
	return l.named(ctx, selectors, func(_ int, t *topicDescription, refusal error) error {
		if t == nil && !isTopicDenial(refusal) {
			return refusal // no leader has responded
		}
		wanted := partitions[t.GetName()]
		slices.Sort(wanted)
		return l.add(t, func(partition int32) bool {
			_, ok := slices.BinarySearch(wanted, partition)
			return ok
		})
	})
}

func (l *logDirList) add(t *topicDescription, isWanted func(partition int32) bool) error {
	topic := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.GetName()}
	for i, size := range t.GetSizes() {
		if isWanted(int32(i)) {
			topic.Partitions = append(topic.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: int32(i), Size: int64(size)})
		}
	}
	if len(topic.Partitions) == 0 {
		return nil
	}
	l.topics = append(l.topics, topic)
	return l.tally.add(len(topic.Topic)+topicItemBytes*len(topic.Partitions), len(topic.Topic)+logDirEntryBytes*(1+len(topic.Partitions)))
}
