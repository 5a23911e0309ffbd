package monitoring

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// MetricsPage lists every metric. test/promises/metrics checks it against running processes.
const MetricsPage = "docs/ops/metrics.md"

// A Metric is what the page says about one metric.
type Metric struct {
	Programs []string // "logd", "logproxy", or both in this order
	Kind     string
	Labels   []string
	Help     string
	Worry    string // optional advice on when to worry; it is written on the page, not in the code
}

// The chapters of the page.
const (
	nodeChapter   = "Nodes"
	proxyChapter  = "Proxies"
	sharedChapter = "Nodes and proxies"
	mirrorChapter = "Mirrors"
)

var programsOf = map[string][]string{
	nodeChapter: {"logd"}, proxyChapter: {"logproxy"}, sharedChapter: {"logd", "logproxy"}, mirrorChapter: {"logd"},
}

// A section has the metrics of its chapter whose names match, except those of earlier sections.
type section struct{ chapter, title, names string }

var sections = []section{
	{nodeChapter, "Replication", `^logd_(replica|peer)_`},
	{nodeChapter, "The Raft library", `^logd_raft_`},
	{nodeChapter, "Disk", `^logd_commitlog_`},
	{nodeChapter, "Bucket", `^logd_bucket_`},
	{nodeChapter, "Topics", `^logd_topic`},
	{nodeChapter, "Keys", `^logd_keys_`},
	{nodeChapter, "Cursors and queues", `^logd_consumer`},
	{nodeChapter, "Kafka groups", `^logd_kafka_`},
	{nodeChapter, "Kafka transactions", `^logd_transaction`},
	{nodeChapter, "Access", ``},
	{proxyChapter, "Produces and reads", `^logproxy_forward_`},
	{proxyChapter, "Routing", `^logproxy_(alien|discovery|hints|leader|route|upstream|watch)_`},
	{proxyChapter, "Clients", ``},
	{sharedChapter, "gRPC", `^grpc_`},
	{sharedChapter, "Gossip", `^logd_(gossip|serf)_`},
	{sharedChapter, "The process", ``},
	{mirrorChapter, "", ``},
}

// WriteMetrics returns the chapters of the page. A node's metric and the matching proxy metric share a line.
func WriteMetrics(all map[string]Metric) string {
	lines := map[section][]string{}
	shared := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(all)) { // logd_ sorts before logproxy_
		if shared[name] {
			continue
		}
		m := all[name]
		line := "- " + m.series(name)
		chapter := m.chapter(name)
		twin := strings.Replace(name, "logd_", "logproxy_", 1)
		p := all[twin]
		hasTwin := twin != name && p.Kind == m.Kind && p.Help == m.Help
		if chapter == nodeChapter && hasTwin {
			line += ", " + p.series(twin)
			chapter = sharedChapter
			shared[twin] = true
		}
		if m.Kind != impliedKind(name) {
			line += " (" + m.Kind + ")"
		}
		line += ": " + m.Help
		if m.Worry != "" {
			line += " **Worry** " + m.Worry
		}
		s := sections[slices.IndexFunc(sections, func(s section) bool {
			return s.chapter == chapter && regexp.MustCompile(s.names).MatchString(name)
		})]
		lines[s] = append(lines[s], line)
	}
	var b strings.Builder
	for i, s := range sections {
		if i == 0 || sections[i-1].chapter != s.chapter {
			fmt.Fprintf(&b, "\n## %s\n", s.chapter)
		}
		if s.title != "" {
			fmt.Fprintf(&b, "\n### %s\n", s.title)
		}
		fmt.Fprintf(&b, "\n%s\n", strings.Join(lines[s], "\n"))
	}
	return b.String()
}

func (m Metric) chapter(name string) string {
	switch {
	case len(m.Programs) > 1:
		return sharedChapter
	case m.Programs[0] == "logproxy":
		return proxyChapter
	case strings.HasPrefix(name, "logd_mirror_"):
		return mirrorChapter
	}
	return nodeChapter
}

func (m Metric) series(name string) string {
	if len(m.Labels) == 0 {
		return "`" + name + "`"
	}
	return "`" + name + "{" + strings.Join(m.Labels, ", ") + "}`"
}

// impliedKind returns the kind that a metric has if the page does not state its kind.
func impliedKind(name string) string {
	if strings.HasSuffix(name, "_total") {
		return "counter"
	}
	return "gauge"
}

var (
	metricLine   = regexp.MustCompile("^- (`[^:]+`)(?: \\((\\w+)\\))?: (.+?)(?: \\*\\*Worry\\*\\* (.+))?$")
	metricSeries = regexp.MustCompile("`(\\w+)(?:\\{(.+?)\\})?`")
)

// ReadMetrics returns the text before the page's chapters, and the metrics in them by name.
func ReadMetrics(page string) (head string, all map[string]Metric, err error) {
	head, _, _ = strings.Cut(page, "\n## ")
	all = map[string]Metric{}
	var programs []string
	for line := range strings.SplitSeq(page[len(head):], "\n") {
		if chapter, ok := strings.CutPrefix(line, "## "); ok {
			programs = programsOf[chapter]
		}
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		parts := metricLine.FindStringSubmatch(line)
		if parts == nil {
			return "", nil, fmt.Errorf("%s: this line does not describe a metric: %s", MetricsPage, line)
		}
		names := metricSeries.FindAllStringSubmatch(parts[1], -1)
		for _, series := range names {
			name := series[1]
			m := Metric{Programs: programs, Kind: parts[2], Help: parts[3], Worry: parts[4]}
			if len(names) > 1 {
				program, _, _ := strings.Cut(name, "_")
				m.Programs = []string{program}
			}
			if m.Kind == "" {
				m.Kind = impliedKind(name)
			}
			if series[2] != "" {
				m.Labels = strings.Split(series[2], ", ")
			}
			all[name] = m
		}
	}
	return head, all, nil
}
