package declared

import (
	"context"
	"errors"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Compression deletes nothing and can be undone, so the leader's block alone decides it. If the voters' blocks differ, the
// setting changes at most once with each new leader.

// compressionOf returns the compression of a block, if that sets one.
func compressionOf(d config.Topic) (_ record.Compression, isSet bool) {
	c, err := record.ParseCompression(d.Compression) // it is valid or empty
	return c, err == nil
}

// Zeros returns the properties that the topic block with that name sets to their zero values.
func (p *Policy) Zeros(name string) record.TopicFields {
	for _, d := range p.Settings().Declared {
		if d.Name != record.BaseTopic(name) {
			continue
		}
		if c, isSet := compressionOf(d); isSet && c == record.NoCompression {
			return record.SetsCompression
		}
	}
	return 0
}

// setCompression gives an existing topic the compression of its block. That is a change of its own, since it needs no
// majority.
func (p *Policy) setCompression(ctx context.Context, d config.Topic) error {
	compression, isSet := compressionOf(d)
	t, err := p.Replica.Topics().Find(d.Name)
	if !isSet || err != nil || t.Config.Compression == compression {
		return nil // configure reports why a topic is missing
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	wanted := record.TopicConfig{Compression: compression}
	err = p.Replica.UpdateTopic(ctx, d.Name, wanted, record.SetsCompression)
	if refusal, ok := errors.AsType[*replica.TopicError](err); ok && refusal.Verdict == machine.NotFound {
		return nil // a client has deleted the topic, and that change wakes Run
	}
	if err != nil {
		return err
	}
	p.logger.Info("a topic block was applied", wanted.LogPairs(record.SetsCompression, "node", p.id, "topic", d.Name)...)
	return nil
}
