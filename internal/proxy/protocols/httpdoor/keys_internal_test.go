package httpdoor

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// checkKeyInput uses text as a key in a path, as a batch, and as preconditions.
func checkKeyInput(t *testing.T, text string) {
	if r := withOpaqueKey(httptest.NewRequest(http.MethodGet, "/v1/topics/t/keys/"+url.PathEscape(text), nil)); text != "" {
		key, err := url.PathUnescape(path.Base(path.Clean(r.URL.EscapedPath())))
		require.NoError(t, err)
		require.Equal(t, text, key)
	}
	if parts, err := parseParts([]byte(`{"parts":[{"topic":"t","if_match":`+text+`}]}`), "ab"); err == nil {
		require.NotEmpty(t, parts)
	}
	list, err := parseTags("", []string{text})
	if err != nil {
		return
	}
	for _, p := range []preconditions{{list, nil, false}, {nil, list, false}, {list, list, false}, {list, nil, true}, {list, list, true}} {
		c, err := p.condition("ab")
		if err != nil {
			continue
		}
		for _, current := range []*etag{nil, {1, 2, "ab", false, false}, {1, 2, "ab", true, false}, {1, 3, "ab", false, true}, {11, 2, "ab", false, false}} {
			isErasedTag := func(t etag) bool { return t.isErased && t.offset == current.offset && t.topicID == current.topicID }
			if current != nil && !current.isErased && slices.ContainsFunc(list.tags, isErasedTag) {
				continue // such a tag exists only after the erasure
			}
			isMet := c.GetExists() == (current != nil)
			if _, isExists := c.GetExpected().(*logv1.KeyCondition_Exists); !isExists {
				offset, id := c.GetOffset()+c.GetPartitionOffset(), c.GetTopicId()+c.GetPartitionId() // only one of each is set
				isMet = current != nil && current.offset == offset && (id == 0 || id == current.topicID)
				isMet = isMet && !(c.GetNotErased() && current.isErased)
			}
			if isMet || p.isSimple() {
				require.Equal(t, p.hold(current), isMet, "%q for %v", text, current)
			}
		}
	}
}

func TestRandomKeysAndTags(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	pieces := []string{"1", "1@2.ab", "@3.ab", "1@2.cd", `"`, "W/", "*", ",", " ", "-gzip", "-erased", ".all", "/", ".", "%", "\xff"}
	for range 3000 {
		text := ""
		for range random.IntN(5) {
			text += pieces[random.IntN(len(pieces))]
		}
		checkKeyInput(t, text)
	}
}

func FuzzKeyInput(f *testing.F) {
	f.Add(`W/"1@2.ab-gzip", *`)
	f.Add(`1,"key":"../","records":[{"json":1}]`)
	f.Fuzz(checkKeyInput)
}
