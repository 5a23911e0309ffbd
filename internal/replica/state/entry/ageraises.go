package entry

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

// Fields is the stored form of x.
func (x *AgeRaises) Fields(c *row.Codec) {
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

// Encode returns x for a message. It returns nil for nil.
func (x *AgeRaises) Encode() []byte {
	if x == nil {
		return nil
	}
	return row.Append(nil, x, (*AgeRaises).Fields)
}

// DecodeAgeRaises is the inverse of Encode. It returns nil if it cannot read b. A digest then dates a raise by itself.
func DecodeAgeRaises(b []byte) *AgeRaises {
	x := new(AgeRaises)
	if len(b) == 0 || row.Read(b, x, (*AgeRaises).Fields) != nil {
		return nil
	}
	return x
}

// Following returns x with the later raises of its original, or x itself if there are none. Both may be nil.
func (x *AgeRaises) Following(original *AgeRaises) *AgeRaises {
	own := x.List()
	for _, r := range original.List() {
		if len(own) == 0 || r.Time > own[len(own)-1].Time {
			x = x.with(r)
		}
	}
	return x
}

// After returns x after a change from the former age. x may be nil.
func (x *AgeRaises) After(former time.Duration, change AgeRaise) *AgeRaises {
	isLonger := former != 0 && (change.Age == 0 || change.Age > former)
	if !isLonger {
		return x
	}
	return x.with(change)
}

func (x *AgeRaises) with(raise AgeRaise) *AgeRaises {
	all := append(slices.Clone(x.List()), raise)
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
