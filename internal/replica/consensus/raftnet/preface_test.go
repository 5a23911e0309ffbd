package raftnet

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func FuzzPreface(f *testing.F) {
	f.Add(preface{Cluster: "c", From: "n1.00000001", To: "n2.00000002"}.encode())
	f.Add([]byte(prefaceMagic + "\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		var p preface
		var err error
		require.Less(t, testutil.Allocated(func() { p, err = readPreface(r) }), uint64(1<<20))
		if err == nil {
			require.Equal(t, b[:len(b)-r.Len()], p.encode(), "exactly the preface is read")
			_ = p.check("c", "n2.00000002", "n1")
		}
	})
}
