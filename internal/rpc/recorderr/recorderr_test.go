package recorderr_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

func TestRefusalNamesTheFieldAndTheCause(t *testing.T) {
	truncated := record.Check([]byte{0x0a, 0x05})
	require.Equal(t, apierr.Invalid{Field: "record", Why: "malformed: unexpected EOF"}, recorderr.Refusal("record", truncated))
	named := &record.InvalidError{Field: "topic", Why: "too long"}
	require.Equal(t, apierr.Invalid{Field: "topic", Why: "too long"}, recorderr.Refusal("record", named))
}
