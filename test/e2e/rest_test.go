package e2e_test

import "github.com/stretchr/testify/require"

// awaitRest waits until packing and retention are at rest on all running nodes. Stop the producers first.
func (w *world) awaitRest() {
	w.t.Helper()
	require.NoError(w.t, w.AwaitRest(w.ctx))
}
