package cli_test

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
)

func TestATerminalGetsNoControls(t *testing.T) {
	const text = "a\u202eb\u009b\u200b"
	writeAll := func(w io.Writer) {
		rows := cli.NewRows("KEY", "N")
		rows.Add(text+"\x1b\n", 1)
		require.NoError(t, rows.Write(w))
		require.NoError(t, cli.WriteFacts(w, text, []cli.Fact{{Name: "Key", Value: text}}))
		require.NoError(t, cli.Table.Answer(w, nil, text+"\n"))
		cli.Warn(cli.Env{Stderr: w}, text)
	}
	require.Equal(t, `KEY                         N
a\u202eb\u009b\u200b\x1b\n  1
==> a\u202eb\u009b\u200b
    Key: a\u202eb\u009b\u200b
a\u202eb\u009b\u200b
a\u202eb\u009b\u200b
`, clitest.OnTerminal(t, writeAll))

	var pipe strings.Builder
	writeAll(&pipe)
	require.Equal(t, strings.ReplaceAll("KEY      N\n$??  1\n==> $\n    Key: $\n$\n$\n", "$", text), pipe.String())
}

func TestWhatATerminalGetsEscaped(t *testing.T) {
	for text, want := range map[string]string{
		"\u202a\u202b\u202c\u202d\u202e": `\u202a\u202b\u202c\u202d\u202e`,
		"\u2066\u2067\u2068\u2069":       `\u2066\u2067\u2068\u2069`,
		"\u200e\u200f\u061c":             `\u200e\u200f\u061c`,
		"\u2028\u2029\u0085\r\x7f":       `\u2028\u2029\u0085\r\x7f`,
		"\ufeff\u00ad\U000e0041\xff":     `\ufeff\u00ad\U000e0041\xff`,
	} {
		require.Equal(t, want, string(cli.AppendForTerminal(nil, []byte(text), "")))
	}
	for _, text := range []string{"Grüße \"a\\b\"", "שלום", "می\u200cروم", "👩\u200d💻", "\u0600١٢", "東京\u3000駅\u00a0", "e\u0301"} {
		require.Equal(t, text, string(cli.AppendForTerminal(nil, []byte(text), "")))
	}
}
