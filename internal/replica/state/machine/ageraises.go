package machine

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxAgeRaises is how many raises a partition remembers. It is part of the format.
const maxAgeRaises = 4

// AgeRaise is a change to a longer age, such as a legal hold. Without it, an auditor could not tell whether a record has expired
// before the change, or was trimmed after it.
type AgeRaise struct {
	Time int64         // of the leader, in unix ns
	Age  time.Duration // the new one; 0: none
	Next record.Offset // of the partition then
}

// AgeRaises has the last raises of a partition's own age, oldest first. It is immutable.
type AgeRaises struct{ All []AgeRaise }

func (x *AgeRaises) fields(c *row.Codec) {
	row.List(c, 1, &x.All, maxAgeRaises, func(r *AgeRaise, c *row.Codec) {
		row.Int(c, 1, &r.Time)
		row.Int(c, 2, &r.Age)
		row.Int(c, 3, &r.Next)
	})
}

// List returns the raises of x, which may be nil.
func (x *AgeRaises) List() []AgeRaise {
	if x == nil {
		return nil
	}
	return x.All
}

// after returns x after a change from the former age. x may be nil.
func (x *AgeRaises) after(former time.Duration, change AgeRaise) *AgeRaises {
	isLonger := former != 0 && (change.Age == 0 || change.Age > former)
	if !isLonger {
		return x
	}
	all := append(slices.Clone(x.List()), change)
	if len(all) > maxAgeRaises {
		// The two oldest become one, which excuses no more than either. Otherwise further raises could hide a hold.
		all[1].Time = min(all[0].Time, all[1].Time)
		if all[0].Age == 0 || all[1].Age != 0 && all[0].Age > all[1].Age {
			all[1].Age = all[0].Age
		}
		all = all[1:]
	}
	return &AgeRaises{all}
}
