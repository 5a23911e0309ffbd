package entry

import (
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/row"
)

// The control entry that raises the floors of single topics.
//
//	cuts  type 16 | a message of package row, whose field 1 repeats Cut
const controlCuts = 16

// MaxCuts is how many cuts fit in an entry.
const MaxCuts = 4096

// Cut raises the floor of one topic, unless its configuration has changed since the leader decided that.
type Cut struct {
	Topic  uint64
	Floor  record.Position
	Config record.TopicConfig
}

func cutFields(cuts *[]Cut, c *row.Codec) {
	row.List(c, 1, cuts, MaxCuts, func(cut *Cut, c *row.Codec) {
		row.Int(c, 1, &cut.Topic)
		row.Int(c, 2, &cut.Floor)
		row.Message(c, 3, &cut.Config, TopicConfigFields)
	})
}

// CutTopics returns the control entry of 1 to MaxCuts cuts.
func CutTopics(cuts []Cut) []byte {
	return row.Append([]byte{kindControl, controlCuts}, &cuts, cutFields)
}

func decodeCuts(body []byte) (c Control, _ error) {
	if err := row.Read(body, &c.Cuts, cutFields); err != nil || c.Cuts == nil {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, controlCuts)
	}
	return c, nil
}
