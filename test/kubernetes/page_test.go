package kubernetes_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// block is a fenced block of the page.
type block struct {
	heading string
	info    string // what follows the fence
	lines   []string
	played  bool
}

func readPage(t *testing.T) (blocks []*block) {
	var open *block
	heading := ""
	for line := range strings.SplitSeq(testutil.ReadFile(t, repo+"/docs/ops/kubernetes.md"), "\n") {
		info, isFence := strings.CutPrefix(line, "```")
		switch {
		case isFence && open == nil:
			open = &block{heading: heading, info: info}
			blocks = append(blocks, open)
		case isFence:
			open = nil
		case open != nil:
			if !strings.HasPrefix(line, "# ") {
				open.lines = append(open.lines, strings.TrimSuffix(line, " &&")) // any failure ends the test
			}
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimLeft(line, "# ")
		}
	}
	return blocks
}

// operator follows the page with one tool.
type operator struct {
	*workstation
	tool   string // helm or kustomize
	enrols bool   // the blocks marked enrolment apply too
	page   []*block
	counts counts // at the last check
}

func (o *operator) applies(b *block) bool {
	return b.info == "sh kubernetes" || b.info == "sh "+o.tool || o.enrols && b.info == "sh enrolment"
}

// commands returns the tool's commands below a heading.
func (o *operator) commands(heading string) (lines []string) {
	for _, b := range o.page {
		if b.heading == heading && o.applies(b) {
			b.played = true
			lines = append(lines, b.lines...)
		}
	}
	require.NotEmpty(o.t, lines, heading)
	return lines
}

// play runs each command below a heading once, and returns their output. Replacements are pairs of an example's value
// and the real one.
func (o *operator) play(heading string, replacements ...string) (output string) {
	o.t.Helper()
	o.t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), o.tool, heading)
	for _, line := range o.commands(heading) {
		output += o.enter(strings.NewReplacer(replacements...).Replace(line))
	}
	return output
}

func (o *operator) enter(line string) (output string) {
	o.t.Helper()
	switch {
	case strings.HasPrefix(line, "export "):
		o.exports = line + "\n"
	case strings.Contains(line, " port-forward "):
		o.forward(line)
	default:
		return o.run(line)
	}
	return ""
}

// connect starts the operator's forward again, and returns the page's command that checks the cluster.
func (o *operator) connect() string {
	o.t.Helper()
	o.stopForwards()
	lines := o.commands("Run operator commands")
	for _, line := range lines[:len(lines)-1] {
		o.enter(line)
	}
	return lines[len(lines)-1]
}

func (o *operator) yaml(marker string) string {
	i := slices.IndexFunc(o.page, func(b *block) bool { return b.info == "yaml "+marker })
	require.GreaterOrEqual(o.t, i, 0, marker)
	return strings.Join(o.page[i].lines, "\n") + "\n"
}

func (o *operator) requireAllPlayed() {
	for _, b := range o.page {
		require.Equal(o.t, o.applies(b), b.played, "no step runs the commands below %q", b.heading)
	}
}
