package offline

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// skipTo adds what the export has no batches for: gaps, and holes for the finished jobs between pinned records.
func (i *importer) skipTo(topic string, offset record.Offset) error {
	at := i.filled[topic]
	for _, g := range i.topics[topic].Gaps.Within(at, offset) {
		if err := i.addHoles(topic, at, g.From); err != nil {
			return err
		}
		if err := i.finishEntry(); err != nil {
			return err
		}
		if err := i.append(entry.AppendGap(entry.Jump{Topic: topic, To: g.To})); err != nil {
			return err
		}
		at = g.To
	}
	return i.addHoles(topic, at, offset)
}

func (i *importer) addHoles(topic string, from, to record.Offset) error {
	for hole := range entry.Holes(topic, from, to) {
		if err := i.addPart(hole); err != nil {
			return err
		}
	}
	return nil
}

// skipToEnds completes the topics that end with a gap, or have only pinned records.
func (i *importer) skipToEnds() (err error) {
	for _, t := range i.x.Header.Topics {
		if _, maySkip := i.filled[t.Name]; maySkip && err == nil {
			err = i.skipTo(t.Name, t.Next)
		}
	}
	return err
}

// jump follows the consumers, so that those at the end of a topic pass its gap.
func (i *importer) jump() error {
	j := entry.Jump{To: i.im.JumpTo, Pause: pauseSince(time.Unix(0, i.x.Header.MadeAt))}
	if j == (entry.Jump{}) {
		return nil
	}
	return i.append(entry.AppendGap(j))
}
