package entry

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entry that raises the floors of single topics.
//
//	cuts  type 16 | a message of package row, whose field 1 repeats Cut, and field 2 CutCheck
const controlCuts = 16

// MaxCuts is how many cuts fit in an entry.
const MaxCuts = 4096

// Cut raises the floor of one topic, unless its configuration has changed since the leader decided that.
type Cut struct {
	Topic  uint64
	Floor  record.Position
	Config record.TopicConfig
}

func cutFields(control *Control, c *row.Codec) {
	row.List(c, 1, &control.Cuts, MaxCuts, func(cut *Cut, c *row.Codec) {
		row.Int(c, 1, &cut.Topic)
		row.Int(c, 2, &cut.Floor)
		row.Message(c, 3, &cut.Config, TopicConfigFields)
	})
	row.List(c, 2, &control.Checked, MaxCuts, (*CutCheck).fields)
}

// CutTopics returns the control entry of 1 to MaxCuts cuts.
func CutTopics(cuts []Cut) []byte { return CutCheckedTopics(cuts, nil) }

// CutCheckedTopics is CutTopics with at most one check for each topic, which covers all cuts of its partitions.
func CutCheckedTopics(cuts []Cut, checks []CutCheck) []byte {
	return row.Append([]byte{kindControl, controlCuts}, &Control{Cuts: cuts, Checked: checks}, cutFields)
}

func decodeCuts(body []byte) (c Control, _ error) {
	if err := row.Read(body, &c, cutFields); err != nil || c.Cuts == nil {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, controlCuts)
	}
	return c, nil
}
