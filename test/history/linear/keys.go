package linear

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Key is a key of a topic.
type Key struct{ Topic, Name string }

// Version is a record of a key. No two writes have the same value.
type Version struct {
	Value  string
	Offset uint64
}

// Condition is what a write expects of its key.
type Condition uint8

// The conditions.
const (
	Always Condition = iota
	IfAbsent
	IfExists
	IfOffset // the caller has the offset from a read or an acknowledgement
)

// Write is one part of an atomic batch. Without a value it deletes the key.
type Write struct {
	Key
	Version
	If       Condition
	Expected uint64
}

// Result says how a KeyCall has ended.
type Result uint8

// The results. A read that has failed is no part of a history.
const (
	Written    Result = iota
	Unknown           // the writes may take effect at any later time, or never
	Conflict          // the condition on Key has failed; Found has the offset of its newest record, if any
	GotNewest         // Found is the newest record of Key, if any
	GotHistory        // Found is all records of Key since its last deletion
)

// KeyCall is a batch with all its retries, or a linearizable read.
type KeyCall struct {
	Start, End time.Duration
	Writes     []Write
	Result     Result
	Key        Key
	Found      []Version
}

// unseen is the offset of a record that no client has learned about.
const unseen = math.MaxUint64

// keyState has the history of each key that exists. It is immutable.
type keyState map[Key][]Version

func (s keyState) newest(k Key) []Version { return s[k][max(len(s[k]), 1)-1:] }

func (s keyState) refuses(w Write) bool {
	newest := s.newest(w.Key)
	if len(newest) == 0 {
		return w.If == IfExists || w.If == IfOffset
	}
	return w.If == IfAbsent || w.If == IfOffset && newest[0].Offset != w.Expected
}

func (s keyState) step(c *KeyCall) (isPossible bool, _ keyState) {
	switch {
	case c.Result == GotNewest:
		return slices.Equal(s.newest(c.Key), c.Found), s
	case c.Result == GotHistory:
		return slices.Equal(s[c.Key], c.Found), s
	case c.Result == Conflict:
		return slices.ContainsFunc(c.Writes, func(w Write) bool { return w.Key == c.Key && s.refuses(w) }) &&
			slices.EqualFunc(s.newest(c.Key), c.Found, func(a, b Version) bool { return a.Offset == b.Offset || a.Offset == unseen }), s
	case slices.ContainsFunc(c.Writes, s.refuses):
		return c.Result == Unknown, s
	}
	next := maps.Clone(s)
	for _, w := range c.Writes {
		if before := next.newest(w.Key); len(before) > 0 && before[0].Offset != unseen && before[0].Offset >= w.Offset {
			return false, s
		}
		next[w.Key] = append(slices.Clip(next[w.Key]), w.Version)
		if w.Value == "" {
			delete(next, w.Key)
		}
	}
	return true, next
}

// CheckKeys searches for an order in which a single map could have served the calls. At first no key exists.
func CheckKeys(calls []KeyCall, limit time.Duration) porcupine.CheckResult {
	offsets := map[string]uint64{} // by value
	for _, c := range calls {
		for _, v := range c.Found {
			offsets[v.Value] = v.Offset
		}
	}
	ops := make([]porcupine.Operation, len(calls))
	for i, c := range calls {
		ops[i] = (porcupine.Operation{Input: &c, Call: int64(c.Start), Return: int64(c.End)})
		if c.Result != Unknown {
			continue
		}
		ops[i].Return, c.Writes = forever, slices.Clone(c.Writes)
		for j := range c.Writes {
			w, isSeen := &c.Writes[j], false
			w.Offset, isSeen = offsets[w.Value]
			if !isSeen || w.Value == "" {
				w.Offset = unseen
			}
		}
	}
	return porcupine.CheckOperationsTimeout(porcupine.Model{
		Init:  func() any { return keyState{} },
		Step:  func(state, call, _ any) (bool, any) { return state.(keyState).step(call.(*KeyCall)) },
		Equal: func(a, b any) bool { return maps.EqualFunc(a.(keyState), b.(keyState), slices.Equal) },
	}, ops, limit)
}
