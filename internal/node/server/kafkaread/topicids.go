package kafkaread

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// errUnknownID does not name the topic that had the id, on which the caller may have no permission.
var errUnknownID = kafkaerr.New(kerr.UnknownTopicID,
	"no topic has this id: it was deleted, or the cluster was restored or rebuilt; restart the consumer if it does not go on by itself")

// selectTopics returns the topics of the request. Those that it selects by id get their names from lookUpIDs.
func (f *fetch) selectTopics() ([]namedTopic, error) {
	ids := f.req.GetTopicIds()
	if len(ids) == 0 {
		return permitTopics(f.by, f.req.GetTopics(), f.req.GetPartitions())
	}
	if err := checkIndexes(len(ids), f.req.GetPartitions()); err != nil {
		return nil, err
	}
	return make([]namedTopic, len(ids)), nil
}

// lookUpIDs notes which of the request's ids this node lacks. When it finds one for the first time, it gives the topic its
// name, and checks the permission.
func (f *fetch) lookUpIDs() error {
	for i, id := range f.req.GetTopicIds() {
		found, err := f.Catalog.FindSuccessor(id) // franz-go keeps the id from before a restore
		if err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return err
		}
		t := &f.topics[i]
		// The other partitions have ids too, but Kafka's clients know only that of partition 0.
		t.lacksID = err != nil || !found.AnswersTo(id, 0) || record.CheckBareTopic(found.Name) != nil
		if !t.lacksID && t.name == "" {
			t.name = found.Name
			t.permit(f.by, true)
		}
	}
	return nil
}

// permit checks the caller's permission on the topic. A caller that knows only the id must not learn the name from a
// refusal, unless it may see the topic.
func (t *namedTopic) permit(by call.Caller, isByID bool) {
	t.by, t.refusal = by.Permit(t.name)
	if t.refusal != nil && isByID && !by.CanSee(t.name) {
		t.refusal = apierr.PermissionDenied{Why: fmt.Sprintf("%q has no permission on the topic with this id; the node's log names the topic and the missing rule", by.Principal)}
	}
}
