package control_test

import (
	"fmt"
	"testing"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestTheTableSaysWhatTheFormatLacksForKafka(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	for _, step := range []struct {
		format                     uint32
		lacksKafka, lacksFetchByID bool
	}{{3, true, true}, {4, false, true}, {5, false, false}} {
		r.updateAllViews(func(v *nodev1.ClusterView) { v.Format = step.format })
		r.eventually(func() error {
			if tab := r.holder.Load(); tab.LacksKafka != step.lacksKafka || tab.LacksFetchByID != step.lacksFetchByID {
				return fmt.Errorf("format %d: the table is %+v", step.format, tab.Spec)
			}
			return nil
		})
	}
}
