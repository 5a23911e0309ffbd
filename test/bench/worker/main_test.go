package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/client"
)

func TestThisReleaseLendsRecords(t *testing.T) {
	require.Implements(t, (*lender)(nil), new(client.Topic))
}
