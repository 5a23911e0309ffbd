package httpdoor

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// etag identifies a key's newest record. An offset alone would also match in a topic that was recreated or restored.
type etag struct {
	offset, topicID uint64 // topicID 0: any topic of any cluster
	cluster         string
	isErased        bool // an erasure changes the value, and keeps the offset
	// isWhole says that the record was the key's newest in all partitions of a topic with several. A write with this tag is
	// checked against all of them, even if it names a partition.
	isWhole bool
}

// foreignTag stands for a tag that logd has not made. It matches no record.
var foreignTag = etag{offset: math.MaxInt64}

const (
	erasedSuffix = "-erased"
	// wholeSuffix has no hyphen, so that it differs from the suffix of a compression.
	wholeSuffix = ".all"
)

func (t etag) String() string {
	text := fmt.Sprintf("%d@%d.%s", t.offset, t.topicID, t.cluster)
	if t.isWhole {
		text += wholeSuffix
	}
	if t.isErased {
		text += erasedSuffix
	}
	return text
}

// tagOf returns the tag of an offset in the partition with that id. isWhole says that the response covers several partitions.
func (b *backend) tagOf(topicID, offset uint64, isWhole bool) *etag {
	return &etag{offset: offset, topicID: topicID, cluster: b.servedCluster(), isWhole: isWhole}
}

func (b *backend) tagOfRecord(topicID uint64, r *logv1.Record, isWhole bool) *etag {
	t := b.tagOf(topicID, r.GetOffset(), isWhole)
	t.isErased = erase.IsPlaceholder(r)
	return t
}

func (x *exchange) setETag(t *etag) {
	if t != nil {
		x.w.Header().Set("ETag", `"`+t.String()+`"`)
	}
}

// tagPattern allows for the suffix, such as -gzip, that some reverse proxies add when they compress.
var tagPattern = regexp.MustCompile(`^(\d+)(?:@([1-9]\d*)\.([0-9a-f]+)(` + regexp.QuoteMeta(wholeSuffix) + `)?(` + erasedSuffix + `)?)?(?:--?[a-z]+)?$`)

// tagList is the value of If-Match or If-None-Match.
type tagList struct {
	isAny bool
	tags  []etag
}

// maxTags limits the attempts of one write.
const maxTags = 64

// parseTags returns nil for an absent header. It takes a weak tag for a strong one: compression makes a tag weak, and
// it still names one record.
func parseTags(name string, values []string) (*tagList, error) {
	if values == nil {
		return nil, nil
	}
	text := strings.Trim(strings.Join(values, ","), ", \t")
	list := new(tagList)
	if strings.Count(text, ",") >= maxTags {
		return nil, apierr.Invalid{Field: name, Why: fmt.Sprintf("exceeds the limit of %d tags", maxTags)}
	}
	const wrapping = "\"'\\ \t"
	for item := range strings.SplitSeq(strings.ToLower(text), ",") {
		item = strings.Trim(strings.TrimPrefix(strings.Trim(item, wrapping), "w/"), wrapping)
		if item == "*" {
			list.isAny = true
		} else {
			list.tags = append(list.tags, parseTag(item))
		}
	}
	return list, nil
}

func parseTag(text string) etag {
	m := tagPattern.FindStringSubmatch(text)
	if m == nil {
		return foreignTag
	}
	offset, err := strconv.ParseUint(m[1], 10, 63)
	id, idErr := strconv.ParseUint(cmp.Or(m[2], "0"), 10, 64)
	if err != nil || idErr != nil {
		return foreignTag
	}
	return etag{offset: offset, topicID: id, cluster: m[3], isWhole: m[4] != "", isErased: m[5] != ""}
}

// hasAny returns whether l, which may be nil, has a *.
func (l *tagList) hasAny() bool { return l != nil && l.isAny }

// dropOffsets removes the tags that are only an offset, which each partition may have. l may be nil.
func (l *tagList) dropOffsets() {
	if l != nil {
		l.tags = slices.DeleteFunc(l.tags, func(t etag) bool { return t.topicID == 0 })
	}
}

// matches returns whether l names a key's newest record. current is nil if the key does not exist.
func (l *tagList) matches(current *etag) bool {
	if l == nil || current == nil {
		return false
	}
	return l.isAny || slices.ContainsFunc(l.tags, func(t etag) bool {
		isOffset := t == etag{offset: current.offset}
		t.isWhole = current.isWhole // the name by which it was read does not make it another record
		return isOffset || t == *current
	})
}

// preconditions are If-Match and If-None-Match. Each may be nil.
type preconditions struct {
	match, noneMatch *tagList
	isWhole          bool // a write compares the tags with the key's newest record in all partitions
}

// forWrite returns p for a write to the named topic or partition. A bare name covers all partitions, whatever
// the tag: it may be from before the topic's growth.
func (p preconditions) forWrite(name string) preconditions {
	_, namesPartition := record.ResolveTopic(name)
	hasWholeTag := p.match != nil && slices.ContainsFunc(p.match.tags, func(t etag) bool { return t.isWhole })
	p.isWhole = hasWholeTag || !namesPartition
	return p
}

func (x *exchange) preconditions() (preconditions, error) {
	match, err := parseTags("If-Match", x.r.Header["If-Match"])
	noneMatch, noneErr := parseTags("If-None-Match", x.r.Header["If-None-Match"])
	return preconditions{match: match, noneMatch: noneMatch}, cmp.Or(err, noneErr)
}

func (x *exchange) hasPreconditions() bool {
	return x.r.Header["If-Match"] != nil || x.r.Header["If-None-Match"] != nil
}

func (p preconditions) hold(current *etag) bool {
	return (p.match == nil || p.match.matches(current)) && !p.noneMatch.matches(current)
}

// isSimple returns whether one KeyCondition can express p.
func (p preconditions) isSimple() bool {
	if p.noneMatch != nil {
		return p.match == nil && p.noneMatch.isAny
	}
	return p.match == nil || len(p.match.tags) <= 1
}

// condition returns a KeyCondition that implies p. If p is simple, the two are equivalent.
func (p preconditions) condition(cluster string) (*logv1.KeyCondition, error) {
	switch {
	case p.match == nil && p.noneMatch == nil:
		return nil, nil
	case p.noneMatch != nil && slices.Contains(p.noneMatch.tags, foreignTag): // a mistyped * must not overwrite the key
		return nil, apierr.Invalid{Field: "If-None-Match", Why: "write * to create a key only if it does not exist"}
	case p.match == nil:
		return p.expect(nil), nil
	case p.noneMatch != nil:
		// No KeyCondition expresses both headers. This one always fails, and its conflict names the newest record.
		return p.expect(&foreignTag), nil
	case p.match.isAny:
		return &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{Exists: true}}, nil
	case p.match.tags[0].topicID == 0, p.match.tags[0].cluster == cluster:
		return p.expect(&p.match.tags[0]), nil
	case cluster == "":
		// The tag may be right, so 412 would be a guess.
		return nil, apierr.NotSent{Why: "the proxy has not reached its cluster yet"}
	}
	// The tag is from another cluster, where the topic id and the offset may name another record.
	return p.expect(&foreignTag), nil
}

// expect returns the condition that t is the key's newest record or, for nil, that the key does not exist.
func (p preconditions) expect(t *etag) *logv1.KeyCondition {
	if t == nil {
		return &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
	}
	// A bare offset says nothing about an erasure. A placeholder's tag needs no check, since no erasure is undone.
	notErased := t.topicID != 0 && !t.isErased
	// A bare offset says nothing about the partition either, so the name of a topic with several refuses it.
	isBareOffset := t.topicID == 0 && *t != foreignTag
	if p.isWhole && !isBareOffset {
		const noPartition = math.MaxInt64
		return &logv1.KeyCondition{
			Expected: &logv1.KeyCondition_PartitionOffset{PartitionOffset: t.offset}, PartitionId: cmp.Or(t.topicID, noPartition), NotErased: notErased,
		}
	}
	return &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{Offset: t.offset}, TopicId: t.topicID, NotErased: notErased}
}
