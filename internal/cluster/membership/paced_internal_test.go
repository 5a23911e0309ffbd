package membership

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestComplaintsArePaced(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var out bytes.Buffer
		p := newPacedWriter(&out)
		lines := func() int { return strings.Count(out.String(), "\n") }
		for range 10_000 {
			fmt.Fprint(p, "[ERR] memberlist: discarding packet\n")
			fmt.Fprint(p, "[WARN] memberlist: Got bad packet\n")
		}
		require.Equal(t, complaintRule.Burst, lines())
		fmt.Fprint(p, "[INFO] serf: EventMemberJoin: node1\n")
		fmt.Fprint(p, "[DEBUG] memberlist: Stream connection\n")
		fmt.Fprint(p, "[WARN] serf: Shutdown without a Leave\n")
		require.Equal(t, complaintRule.Burst+2, lines(), "info and debug lines pass, and the line about the shutdown is dropped")
		time.Sleep(complaintRule.Period)
		fmt.Fprint(p, "[ERR] memberlist: one more\n")
		require.True(t, strings.HasSuffix(out.String(),
			"[WARN] memberlist: 19950 lines like the next were left out\n[ERR] memberlist: one more\n"), out.String())
		time.Sleep(time.Hour)
		out.Reset()
		for range 1000 {
			fmt.Fprint(p, "[ERR] memberlist: x\n")
		}
		require.Equal(t, complaintRule.Burst, lines(), "an idle hour allows only one burst")
		time.Sleep(time.Hour)
		out.Reset()
		p.end()
		fmt.Fprint(p, "[ERR] memberlist: Failed to send gossip\n")
		fmt.Fprint(p, "[INFO] serf: EventMemberLeave: node1\n")
		require.Equal(t, "[INFO] serf: EventMemberLeave: node1\n", out.String())
	})
}
