package kafkaconf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// Op is the kind of an Edit, with its number in Kafka's protocol.
type Op int32

// The kinds of edits. Append and Subtract are for lists.
const (
	Set Op = iota
	Delete
	Append
	Subtract
)

// Edit changes one pair.
type Edit struct {
	Op          Op
	Name, Value string
}

// Replace is Alter that first deletes the pairs which the edits omit. Native settings without a pair stay, and so
// does the replication factor.
func (t Topic) Replace(edits []Edit) (Topic, error) {
	var deletions []Edit
	for name := range t.pairs() {
		if !slices.ContainsFunc(edits, func(e Edit) bool { return e.Name == name }) {
			deletions = append(deletions, Edit{Op: Delete, Name: name})
		}
	}
	return t.Alter(append(deletions, edits...))
}

// Alter returns the topic after the edits. It changes only the native settings that depend on an edited pair. An error
// names the refused setting. The result may have a compression, which a cluster before format 5 must leave out.
func (t Topic) Alter(edits []Edit) (Topic, error) {
	p := t.pairs()
	_, hadSizePair := p[retentionBytes]
	isDeleted := make(map[string]bool)
	factor := lineValue(t.Pairs, FactorSetting)
	for _, e := range edits {
		var err error
		if e.Name == FactorSetting {
			factor, err = editedFactor(e)
		} else {
			err = p.edit(e, t.Config)
		}
		if err != nil {
			return t, err
		}
		isDeleted[e.Name] = e.Op == Delete
	}
	if factor != 0 {
		p[FactorSetting] = strconv.Itoa(factor)
	}
	if err := p.check(); err != nil {
		return t, err
	}
	cleanup := p.policy(t.Config)
	if isDeleted[cleanupPolicy] {
		cleanup = "delete"
	}
	var fields record.TopicFields
	for _, l := range limits {
		if p[l.name] != "" || isDeleted[l.name] {
			fields |= l.field
		}
	}
	c := cleanup.setLimits(cleanup.apply(t.Config), p.native(), fields)
	if _, isEdited := isDeleted[compressionType]; isEdited {
		c.Compression = p.compression()
	}
	asksForDefault := isDeleted[retentionMs] || isDeleted[retentionBytes] && hadSizePair
	if t.Config.HasOwnRetention() && !c.HasOwnRetention() && !asksForDefault {
		// The call only lifts a limit. Without any of its own, the topic would lose records by the cluster's limits.
		c.RetainAge = forever
	}
	return Topic{Config: c, Pairs: p.encode()}, nil
}

// edit applies e to the pairs of a topic with that configuration.
func (p pairs) edit(e Edit, c record.TopicConfig) error {
	d, isKnown := lookUp(e.Name)
	value := strings.TrimSpace(e.Value)
	current := p[e.Name]
	if e.Name == cleanupPolicy {
		current = string(p.policy(c))
	}
	switch {
	case e.Op == Delete:
		delete(p, e.Name)
		return nil
	case !isKnown:
		return fmt.Errorf("%.100q is no topic setting of Kafka 4.4", e.Name)
	case len(value) > record.MaxKafkaSettings:
		return fmt.Errorf("%s has %d bytes, but all settings of a topic may have only %d", e.Name, len(value), record.MaxKafkaSettings)
	case e.Op == Set:
	case e.Op == Append && d.typ == typeList:
		value = strings.Join(append(splitList(current), splitList(value)...), ",")
	case e.Op == Subtract && d.typ == typeList:
		removed := splitList(value)
		value = strings.Join(slices.DeleteFunc(splitList(current), func(item string) bool { return slices.Contains(removed, item) }), ",")
	default:
		return fmt.Errorf("%s does not allow operation %d; set it or delete it", e.Name, e.Op)
	}
	normal, err := d.normalize(value)
	if err != nil {
		return fmt.Errorf("%s is %.100q, but %w", e.Name, value, err)
	}
	p[e.Name] = normal
	return nil
}

// check applies the rules that concern several pairs.
func (p pairs) check() error {
	shortest, _ := p.number(minCompactionMs)
	if longest, ok := p.number(maxCompactionMs); ok && shortest > longest {
		return fmt.Errorf("%s is %d, but must not exceed %s, which is %d", minCompactionMs, shortest, maxCompactionMs, longest)
	}
	if size := len(p.encode()); size > record.MaxKafkaSettings {
		return fmt.Errorf("the settings have %d bytes, which exceeds the limit of %d; omit those that have no effect in logd", size, record.MaxKafkaSettings)
	}
	return nil
}
