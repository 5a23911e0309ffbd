package read

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestTooManyKeysAreRefusedUndecoded(t *testing.T) {
	request, err := proto.Marshal(&logv1.GetManyKeysRequest{Topic: "t", Keys: make([][]byte, 1001)})
	require.NoError(t, err)
	in := &call.Frame{In: request}
	require.ErrorContains(t, parseGetMany(new(keyCall), in), "1001 keys")
	require.NotNil(t, in.In, "Decode drops the bytes")
	require.Equal(t, 1000, countFields(request[:len(request)-1], keysField))
}
