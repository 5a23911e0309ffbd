package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnImportOfCSVResumesAfterABadRow(t *testing.T) {
	_, addr := startLog(t)
	args := strings.Fields("produce -input csv -csv-separator : -csv-columns id,to -csv-start-line 2 -key-field id -address " + addr)
	const head = "Orders\n1:\"Mill Lane\nLeeds\"\n"
	got := logd(t, head+"2\n", args...)
	require.Equal(t, 1, got.code)
	require.Regexp(t, `line 4: the number of cells.*\nRecords appended: 1\..* -skip 1\.`, got.stderr)
	require.Zero(t, logd(t, head+"2:York\n", append(args, "-skip", "1")...).code)
	require.Equal(t, "1 Mill Lane\nLeeds\n2 York\n", logd(t, "", "consume", "-address", addr, "-template", "{{.Key}} {{.JSON.to}}").stdout)
}

func TestProduceRefusesTheFlagsOfAnotherInput(t *testing.T) {
	for args, want := range map[string]string{
		"-csv-columns a":                    "needs -input csv",
		"-array-field a":                    "needs -input array",
		"-input csv -delimiter ;":           "-csv-separator",
		"-input csv -csv-separator ab":      "one ASCII character",
		"-input csv orders.csv":             "write <orders.csv",
		"-input documents -key-separator :": "use -key-field",
	} {
		got := logd(t, "", strings.Fields("produce "+args)...)
		require.Equal(t, 2, got.code, args)
		require.Contains(t, got.stderr, want)
	}
}
