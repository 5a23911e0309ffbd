package browser_test

import (
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/stretchr/testify/require"
)

// saveFiles runs the tasks that download, one after another: the whole browser has one directory for that.
func saveFiles(t *testing.T, p person) {
	d := downloader{p, t.TempDir()}
	p.run(command(cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: d.dir}))
	readValues(t, d)
	downloadAHistory(t, d)
	downloadForASpreadsheet(t, d)
	downloadJobs(t, d)
	downloadAllPartitions(t, d)
	downloadAfterAJump(t, d)
}

// downloader is a person whose browser saves files in dir.
type downloader struct {
	person
	dir string
}

// takeFile waits for a file, removes it, and returns its content.
func (d downloader) takeFile(name string) string {
	d.t.Helper()
	path := filepath.Join(d.dir, name)
	var content []byte
	require.Eventually(d.t, func() bool {
		content, _ = os.ReadFile(path) // absent or empty until it is complete
		return len(content) > 0
	}, testTimeout, 20*time.Millisecond, name)
	require.NoError(d.t, os.Remove(path))
	return string(content)
}

func (d downloader) download(covers, format, name string) string {
	d.t.Helper()
	d.click("Download…")
	d.choose("Covers", covers)
	d.choose("Format", format)
	d.click("Download")
	return d.takeFile(name)
}

func parseCSV(t *testing.T, text string, separator rune) [][]string {
	text, hasMark := strings.CutPrefix(text, "\ufeff")
	require.True(t, hasMark)
	r := csv.NewReader(strings.NewReader(text))
	r.Comma = separator
	rows, err := r.ReadAll()
	require.NoError(t, err)
	return rows
}

// The key is not UTF-8, its records fill several responses, and each is longer than a preview.
func downloadAHistory(t *testing.T, d downloader) {
	line := fmt.Sprintf(`{"key":{"base64":"/wA="},"value":%q}`, strings.Repeat("x", 30_000))
	d.call(t, "PUT", "topics/meter?keys=history")
	for range 3 {
		d.call(t, "POST", "topics/meter/records", slices.Repeat([]string{line, `{"key":"other","value":"x"}`}, 20)...)
	}
	var want []string
	for line := range strings.Lines(string(d.call(t, "GET", "topics/meter/records?n=120&with_times=true"))) {
		if !strings.Contains(line, "other") {
			want = append(want, line)
		}
	}
	d.goTo("topics/meter")
	d.click("hex ff 00")
	d.waitFor("118")
	require.True(t, strings.Join(want, "") == d.download("All matches", "JSON lines", "meter.jsonl"))
	d.sees("Saved 60 records")
	d.click("← Older")
	d.waitFor("0")
	require.True(t, strings.Join(want[:10], "") == d.download("This page: 10 records", "JSON lines", "meter.jsonl"))
}

func downloadForASpreadsheet(t *testing.T, d downloader) {
	guarded := []string{"=1+1", "+49 30", "-2", "@ann", " =1", "007", "9007199254740993", "1-2", "TRUE", "MARCH1", "'tis"}
	plain := []string{"Zoë", "a,b;\"c\"\nd", `{"id":1}`, ""}
	var lines []string
	for _, value := range slices.Concat(guarded, plain) {
		lines = append(lines, fmt.Sprintf(`{"key":"=k","value":%q}`, value))
	}
	lines = append(lines, `{"key":"=k","value":{"base64":"/wA="}}`, fmt.Sprintf(`{"key":"=k","value":%q}`, strings.Repeat("x", 40_000)))
	var want []string
	for _, value := range guarded {
		want = append(want, "'"+value)
	}
	want = slices.Concat(want, plain, []string{"hex ff 00", strings.Repeat("x", 32_000) + "…"})
	d.call(t, "POST", "topics/sheet/records", lines...)
	d.goTo("topics/sheet")
	for format, separator := range map[string]rune{"CSV": ',', "CSV with semicolons": ';'} {
		rows := parseCSV(t, d.download("All records", format, "sheet.csv"), separator)
		require.Equal(t, []string{"offset", "time", "append_time", "key", "value", "headers", "tombstone", "due", "priority"}, rows[0])
		require.Len(t, rows[1:], len(want))
		for i, row := range rows[1:] {
			require.Equal(t, []string{"'=k", want[i]}, row[3:5])
		}
	}
}

func downloadJobs(t *testing.T, d downloader) {
	const queue = "topics/parcels/queues/send"
	d.scheduleReminder(t, "parcels", "")
	d.produce(t, "parcels", 510)
	d.failJob(t, queue, "=broken")
	d.goTo(queue)
	rows := parseCSV(t, d.download("All unfinished and dead jobs", "CSV", "parcels-send-jobs.csv"), ',')
	require.Len(t, rows[1:], 511)
	require.Subset(t, rows[2], []string{"dead", "'=broken"})

	d.click("Scheduled 1")
	d.call(t, "POST", "topics/parcels/records", d.download("All scheduled jobs", "JSON lines", "parcels-send-scheduled.jsonl"))
	require.Equal(t, d.field(t, queue+"/jobs/0", "time"), d.field(t, queue+"/jobs/511", "time"), "the copy waits too")
}
