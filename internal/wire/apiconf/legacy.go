package apiconf

import (
	"fmt"
	"math"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The fields that came with format 4 and with format 5. A leader knows all fields of a format or none.
const (
	format4Fields = record.SetsAppendOnly | record.SetsPartitions | record.SetsCompactionLag
	format5Fields = record.SetsCompression
	newestFields  = format4Fields | format5Fields
)

// Applied returns the response to req, or an error if the topic lacks a setting that released nodes ignore.
func Applied(req ClientMessage, t *logv1.Topic) (*logv1.Topic, error) {
	lacksSize := req.GetRetainBytes() > 0 && t.GetRetainBytes() == 0
	lacksKeepUnfinished := req.GetKeepUnfinished() && !t.GetKeepUnfinished()
	if lacksSize || lacksKeepUnfinished {
		return nil, apierr.Precondition{Why: fmt.Sprintf("topic %q exists, but the leader's version of logd has ignored retain_size and keep_unfinished; "+
			"upgrade all nodes, and set them again", t.GetName())}
	}
	lacksKeys := req.GetKeys() != 0 && t.GetKeys() == 0
	lacksTombstoneAge := req.GetTombstoneSeconds() > 0 && t.GetTombstoneSeconds() == 0
	if lacksKeys || lacksTombstoneAge {
		return nil, apierr.Precondition{Why: fmt.Sprintf("topic %q exists, but the leader's version of logd has ignored keys and tombstone_age; "+
			"upgrade all nodes, and set them with logd topic set", t.GetName())}
	}
	if ignored := FromTopic(req).NonZero() & newestFields &^ FromTopic(t).NonZero(); ignored != 0 {
		return nil, apierr.Precondition{Why: fmt.Sprintf("topic %q exists, but the leader's version of logd has ignored %s; "+
			"upgrade all nodes, run logd operator upgrade, and set it with logd topic set", t.GetName(), ignored)}
	}
	return t, nil
}

// Sender calls Topics.SetTopic.
type Sender func(*logv1.SetTopicRequest) (*logv1.Topic, error)

// SetTopic sends req as one change, and checks the response with Applied. Older servers may apply only a part of a change
// that has a retention period and another setting, so it checks such a change first.
func SetTopic(req *logv1.SetTopicRequest, send Sender) (*logv1.Topic, error) {
	if IsPreview(req) {
		return send(req)
	}
	if err := CheckSupported(req.GetTopic(), req, send); err != nil {
		return nil, err
	}
	others := FromTopic(req).NonZero() &^ record.SetsRetainAge
	if req.RetainSeconds != nil && others != 0 {
		if err := checkWhole(req, others, send); err != nil {
			return nil, err
		}
	}
	t, err := send(req)
	if err != nil {
		return nil, err
	}
	return Applied(req, t)
}

// IsPreview reports whether req changes nothing on a leader of any version. One that ignores the preview also ignores append_only
// and compression.
func IsPreview(req *logv1.SetTopicRequest) bool {
	return req.GetPreview() != nil && TopicFields(req)&^(record.SetsAppendOnly|record.SetsCompression) == 0
}

// CheckSupported returns an error if req has one of newestFields, and the leader would ignore it. Such a leader would still
// create the topic or apply the other settings, and leave the records to the cluster's retention. The check changes nothing.
func CheckSupported(topic string, req ClientMessage, send Sender) error {
	asked := FromTopic(req).NonZero()
	// The check needs the permission to manage, which such a creation does not. Applied finds a leader that ignores its fields.
	_, isCreation := req.(*logv1.CreateTopicRequest)
	if asked&newestFields == 0 || asked == record.SetsPartitions || isCreation && asked&^ProducersFields == 0 {
		return nil
	}
	// A leader refuses any setting that it knows beside a preview, before it looks for the topic.
	probe := &logv1.SetTopicRequest{Topic: topic, Preview: &logv1.TopicChange{}}
	lacking := asked & format5Fields
	if lacking != 0 {
		probe.Compression = logv1.Compression_COMPRESSION_ZSTD.Enum()
	} else {
		lacking = asked & format4Fields
		probe.AppendOnly = new(true)
	}
	_, err := send(probe)
	switch reason := apierr.ReasonOf(err); {
	case reason == apierr.ReasonInvalid:
		return nil
	case err == nil, reason == apierr.ReasonTopicNotFound:
		return apierr.Precondition{Why: fmt.Sprintf("nothing has changed for topic %q, since the leader's version of logd has no %s; "+
			"upgrade all nodes, and run logd operator upgrade", topic, lacking)}
	}
	return err
}

// checkWhole returns an error if the leader would refuse req, or ignore the fields in others. It changes nothing.
func checkWhole(req *logv1.SetTopicRequest, others record.TopicFields, send Sender) error {
	// A released proxy makes two calls of req, and the first stays if the second is refused. It passes a preview on whole.
	t, err := send(PreviewRequest(req))
	if err != nil || t.GetPreview() != nil {
		return err
	}
	// A leader from before format 3 would apply the period alone, and delete what keys or keep_unfinished should keep.
	// Only such a leader accepts a mode of keys that does not exist, since it ignores the field.
	_, err = send(&logv1.SetTopicRequest{Topic: req.GetTopic(), Keys: new(logv1.KeyMode(math.MaxInt32))})
	switch {
	case err == nil:
		return apierr.Precondition{Why: fmt.Sprintf("topic %q is unchanged, since the leader's version of logd has no %s; upgrade all nodes first", req.GetTopic(), others)}
	case apierr.ReasonOf(err) == apierr.ReasonInvalid:
		return nil
	}
	return err
}
