package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// A process loads its zone once, so each case needs its own.
func TestOnlyALocalTimeNeedsTheZone(t *testing.T) {
	_, addr := startLog(t, "a", "b", "c") // an hour apart
	for _, tt := range []struct{ zone, from, want string }{
		{"Asia/Tokyo", "1970-01-01 10:30", "^c\n$"},
		{"Asia/Tokio", "1970-01-01 10:30", `TZ="Asia/Tokio" is unknown`},
		{"Asia/Tokio", "1970-01-01 10:30+09", "^c\n$"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "consume", "-address", addr, "-from", tt.from)
		cmd.Env = append(os.Environ(), runAsProgramEnv+"=1", "TZ="+tt.zone)
		out, err := cmd.CombinedOutput()
		require.Regexp(t, tt.want, string(out), err)
	}
}
