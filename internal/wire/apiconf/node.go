package apiconf

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// NodeMessage is a message of node.v1 with a topic's settings, for a backup or a mirror.
type NodeMessage interface {
	proto.Message
	GetSettings() *nodev1.TopicSettings
}

// ToNode puts c into m, and returns m.
func ToNode[M NodeMessage](c record.TopicConfig, m M) M {
	s := &nodev1.TopicSettings{
		RetainNanos: int64(c.RetainAge), RetainBytes: c.RetainSize, KeepUnfinished: c.KeepUnfinished,
		Keys: uint32(c.Keys), TombstoneNanos: int64(c.TombstoneAge), AppendOnly: c.AppendOnly,
		Partitions: c.Partitions, CompactionLagNanos: int64(c.CompactionLag), Compression: uint32(c.Compression),
	}
	fields := m.ProtoReflect()
	fields.Set(fields.Descriptor().Fields().ByName("settings"), protoreflect.ValueOfMessage(s.ProtoReflect()))
	return m
}

// FromNode returns the configuration in m.
func FromNode(m NodeMessage) record.TopicConfig {
	s := m.GetSettings()
	return record.TopicConfig{
		RetainAge: time.Duration(s.GetRetainNanos()), RetainSize: s.GetRetainBytes(), KeepUnfinished: s.GetKeepUnfinished(),
		Keys: record.KeyMode(s.GetKeys()), TombstoneAge: time.Duration(s.GetTombstoneNanos()), AppendOnly: s.GetAppendOnly(),
		Partitions: record.PartitionsField(s.GetPartitions()), CompactionLag: time.Duration(s.GetCompactionLagNanos()),
		Compression: record.Compression(s.GetCompression()),
	}
}
