package jobrange

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/protocol"
)

func TestAServerWithoutPreviewsIsTooOld(t *testing.T) {
	ignorePreview := func(context.Context, string, proto.Message, proto.Message) error { return nil }
	m := Move{Kind: Purge, Topic: "t", Name: "q"}
	require.Equal(t, protocol.TooOld("the server"), m.Locate(t.Context(), ignorePreview, syntax.Start{FromEnd: true}))
}
