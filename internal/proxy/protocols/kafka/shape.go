package kafka

import (
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kmsg allocates an array by the length that it reads, which it only checks against the remaining bytes. A frame could so
// take a hundred times its size. This file walks a request without allocating, before kmsg decodes it (KF9).

// maxItems limits the items of all arrays in a request, with its tagged fields.
const maxItems = 100_000

// shape describes a field of a request.
type shape struct {
	kind          shapeKind
	size          int     // of a fixed field
	fields        []shape // of an array's items
	from, through int16   // the versions that have it
}

type shapeKind int

const (
	shapeFixed shapeKind = iota
	shapeString
	shapeBytes
	shapeValues  // an array of plain values
	shapeStructs // an array of structures, which have tagged fields in flexible versions
)

func (s shape) since(version int16) shape {
	s.from = version
	return s
}

func (s shape) until(version int16) shape {
	s.through = version
	return s
}

// requestShapes has the fields of each decoded request, in the served versions.
var requestShapes = func() map[kmsg.Key][]shape {
	fixed := func(size int) shape { return shape{size: size, through: math.MaxInt16} }
	values := func(of shape) shape { return shape{kind: shapeValues, fields: []shape{of}, through: math.MaxInt16} }
	structs := func(fields ...shape) shape { return shape{kind: shapeStructs, fields: fields, through: math.MaxInt16} }
	text := shape{kind: shapeString, through: math.MaxInt16}
	data := shape{kind: shapeBytes, through: math.MaxInt16}
	i8, i16, i32, i64, id := fixed(1), fixed(2), fixed(4), fixed(8), fixed(16)
	partitions := structs(text, values(i32))
	return map[kmsg.Key][]shape{
		kmsg.Fetch: {
			i32, i32, i32, i32, i8, i32.since(7), i32.since(7),
			structs(text.until(12), id.since(13), structs(i32, i32.since(9), i64, i32.since(12), i64.since(5), i32)),
			structs(text.until(12), id.since(13), values(i32)).since(7), text.since(11),
		},
		kmsg.ListOffsets:             {i32, i8.since(2), structs(text, structs(i32, i32.since(4), i64)), i32.since(10)},
		kmsg.Metadata:                {structs(id.since(10), text), i8.since(4), i8.since(8).until(10), i8.since(8)},
		kmsg.OffsetCommit:            {text, i32, text, text.since(7), i64.until(4), structs(text, structs(i32, i64, i32.since(6), text))},
		kmsg.OffsetFetch:             {text.until(7), partitions.until(7), structs(text, text.since(9), i32.since(9), partitions).since(8), i8.since(7)},
		kmsg.FindCoordinator:         {text.until(3), i8.since(1), values(text).since(4)},
		kmsg.JoinGroup:               {text, i32, i32.since(1), text, text.since(5), text, structs(text, data), text.since(8)},
		kmsg.Heartbeat:               {text, i32, text, text.since(3)},
		kmsg.LeaveGroup:              {text, text.until(2), structs(text, text, text.since(5)).since(3)},
		kmsg.SyncGroup:               {text, i32, text, text.since(3), text.since(5), text.since(5), structs(text, data)},
		kmsg.DescribeGroups:          {values(text), i8.since(3)},
		kmsg.ListGroups:              {values(text).since(4), values(text).since(5)},
		kmsg.SASLHandshake:           {text},
		kmsg.CreateTopics:            {structs(text, i32, i16, structs(i32, values(i32)), structs(text, text)), i32, i8},
		kmsg.DeleteTopics:            {values(text), i32},
		kmsg.DeleteRecords:           {structs(text, structs(i32, i64)), i32},
		kmsg.InitProducerID:          {text, i32, i64.since(3), i16.since(3)},
		kmsg.DescribeACLs:            {i8, text, i8, text, text, i8, i8},
		kmsg.DescribeConfigs:         {structs(i8, text, values(text)), i8, i8.since(3)},
		kmsg.AlterConfigs:            {structs(i8, text, structs(text, text)), i8},
		kmsg.DescribeLogDirs:         {partitions},
		kmsg.SASLAuthenticate:        {data},
		kmsg.CreatePartitions:        {structs(text, i32, structs(values(i32))), i32, i8},
		kmsg.DeleteGroups:            {values(text)},
		kmsg.IncrementalAlterConfigs: {structs(i8, text, structs(text, i8, text)), i8},
		kmsg.OffsetDelete:            {text, partitions},
		kmsg.DescribeCluster:         {i8},
		kmsg.ConsumerGroupHeartbeat:  {text, text, i32, text, text, i32, values(text), text.since(1), text, structs(id, values(i32))},
		kmsg.ConsumerGroupDescribe:   {values(text), i8},

		kmsg.AlterPartitionAssignments:  {i32, structs(text, structs(i32, values(i32)))},
		kmsg.ListPartitionReassignments: {i32, partitions},

		kmsg.AddPartitionsToTxn:   {text, i64, i16, partitions},
		kmsg.AddOffsetsToTxn:      {text, i64, i16, text},
		kmsg.EndTxn:               {text, i64, i16, i8},
		kmsg.TxnOffsetCommit:      {text, text, i64, i16, i32.since(3), text.since(3), text.since(3), structs(text, structs(i32, i64, i32.since(2), text))},
		kmsg.DescribeProducers:    {partitions},
		kmsg.DescribeTransactions: {values(text)},
		kmsg.ListTransactions:     {values(text), values(i64), i64.since(1)},
	}
}()

// shapeWalk is a pass over the body of a request.
type shapeWalk struct {
	kbin.Reader
	version    int16
	isFlexible bool
	items      int
}

// countItems returns how many items req will have once it is decoded from body.
func countItems(req kmsg.Request, body []byte) (int, error) {
	w := shapeWalk{Reader: kbin.Reader{Src: body}, version: req.GetVersion(), isFlexible: req.IsFlexible()}
	w.structure(requestShapes[kmsg.Key(req.Key())])
	if w.items > maxItems {
		return 0, fmt.Errorf("the request has at least %d topics, partitions or other items, which exceeds the limit of %d: split it", w.items, maxItems)
	}
	if !w.Ok() {
		return 0, errors.New("the request is malformed: a length exceeds its frame or its type")
	}
	return w.items, nil
}

func (w *shapeWalk) structure(fields []shape) {
	for i := range fields {
		if f := &fields[i]; f.from <= w.version && w.version <= f.through {
			w.field(f)
		}
	}
	if !w.isFlexible {
		return
	}
	for left := w.take(int(w.Uvarint())); left > 0 && w.Ok(); left-- {
		w.Uvarint()
		tagged := w.Span(int(w.Uvarint()))
		w.take(len(tagged)) // kmsg decodes the tags that it knows, and they can have tags again
	}
}

func (w *shapeWalk) field(f *shape) {
	switch f.kind {
	case shapeFixed:
		w.Span(f.size)
	case shapeString, shapeBytes:
		w.Span(w.length(f.kind))
	case shapeValues:
		for left := w.take(w.length(f.kind)); left > 0 && w.Ok(); left-- {
			w.field(&f.fields[0])
		}
	case shapeStructs:
		for left := w.take(w.length(f.kind)); left > 0 && w.Ok(); left-- {
			w.structure(f.fields)
		}
	}
}

// length reads the length of a field. Null counts as empty.
func (w *shapeWalk) length(kind shapeKind) (n int) {
	switch {
	case w.isFlexible:
		n = int(w.Uvarint()) - 1
	case kind == shapeString:
		n = int(w.Int16())
	default:
		n = int(w.Int32())
	}
	if kind == shapeString && n > math.MaxInt16 {
		w.fail() // another client may get the string in a version with short lengths
	}
	return max(n, 0)
}

// take counts n items, and returns n.
func (w *shapeWalk) take(n int) int {
	w.items += n
	if w.items > maxItems {
		w.fail()
	}
	return n
}

func (w *shapeWalk) fail() { w.Span(-1) }
