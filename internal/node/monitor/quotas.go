package monitor

import (
	"fmt"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// jobsKind is the name of queues.max_jobs among the quotas.
const jobsKind = "jobs"

// scheduling returns the rows that stand in the way of scheduled jobs, and the number at which jobs.Quota.CanWait fails.
func scheduling(u catalog.JobUsage) (used, limit uint32) {
	return uint32(u.Rows), uint32(u.Limit - u.Limit/5)
}

// checkQuotas calls check for each limit on topics, cursors, queues and jobs that is in force.
func checkQuotas(u *topicUsage, check func(kind string, used, limit uint64, warning, allClear string)) {
	for _, q := range u.quotas {
		k := q.Kind.String()
		if q.Max > 0 {
			check(k+"_max", uint64(q.Used), uint64(q.Max),
				fmt.Sprintf("%d of at most %d %s exist: raise %[3]s.max, or delete unused ones with all they hold; %s", q.Used, q.Max, k, q.LargestUser()),
				fmt.Sprintf("the number of %s is well below %[1]s.max again", k))
		}
		if q.MaxPerPrincipal > 0 && q.MaxPerPrincipal < q.Max {
			check(k+"_share", uint64(q.ByLargest), uint64(q.MaxPerPrincipal),
				fmt.Sprintf("%s has created %d of at most %d %s: raise %[4]s.max_per_principal, or delete unused ones with all they hold", q.Largest, q.ByLargest, q.MaxPerPrincipal, k),
				fmt.Sprintf("every principal is well below %s.max_per_principal again", k))
		}
	}
	used, limit := scheduling(u.jobs)
	check("jobs_max", uint64(used), uint64(limit),
		fmt.Sprintf("the queues track %d unfinished jobs, and scheduling stops at %d: finish some, raise queues.max_jobs (%d), or purge jobs that need never run; %s has %d",
			used, limit, u.jobs.Limit, u.jobs.Largest, u.jobs.ByLargest),
		"the number of tracked jobs is well below queues.max_jobs again")
}

// quotasTable returns the admin page's table of usage and limits.
func quotasTable(c *catalog.Catalog) adminpage.Table {
	t := adminpage.Table{
		ID: "quotas", Caption: "Quotas", Note: "The leader's settings are in force. Jobs count while they are leased, waiting or dead, and scheduling stops at 80 % of their limit.",
		Columns: []adminpage.Column{
			{Name: "Kind"}, {Name: "Used", Numeric: true}, {Name: "Limit", Numeric: true}, {Name: "Per principal", Numeric: true}, {Name: "Largest user"},
		},
	}
	limit := func(used, limit uint32) adminpage.Cell {
		if limit == 0 {
			return adminpage.Cell{Text: adminpage.OrDash("")}
		}
		cell := adminpage.Cell{Text: strconv.Itoa(int(limit))}
		if 100*uint64(used) >= warnPercent*uint64(limit) {
			cell.Tone = adminpage.Warn
		}
		return cell
	}
	for _, q := range c.Quotas() {
		largest := ""
		if q.Used > 0 {
			largest = q.LargestUser()
		}
		t.Rows = append(t.Rows, adminpage.Row{Key: q.Kind.String(), Cells: []adminpage.Cell{
			{Text: q.Kind.String()}, {Text: strconv.Itoa(int(q.Used))}, limit(q.Used, q.Max), limit(q.ByLargest, q.MaxPerPrincipal), {Text: adminpage.OrDash(largest)},
		}})
	}
	if u := c.Consumers.JobUsage(); u.Limit > 0 {
		most := limit(scheduling(u))
		largest := ""
		most.Text = strconv.Itoa(u.Limit)
		if u.Rows > 0 {
			largest = u.LargestUser()
		}
		t.Rows = append(t.Rows, adminpage.Row{Key: jobsKind, Cells: []adminpage.Cell{
			{Text: jobsKind}, {Text: strconv.Itoa(u.Rows)}, most, limit(0, 0), {Text: adminpage.OrDash(largest)},
		}})
	}
	return t
}

type quotaMetrics struct {
	descs
	catalog *catalog.Catalog

	format, used, limit, principalUsed, principalLimit *prometheus.Desc
}

// QuotaMetrics returns the metrics of the cluster's format and quotas.
func QuotaMetrics(c *catalog.Catalog) prometheus.Collector {
	m := &quotaMetrics{catalog: c}
	m.format = m.add("logd_format", "The cluster's storage format. logd operator upgrade raises it.")
	m.used = m.add("logd_quota_used", "Topics, cursors, queues or tracked jobs in the cluster.", "kind")
	m.limit = m.add("logd_quota_limit", "The leader's setting max for that kind, or queues.max_jobs.", "kind")
	m.principalUsed = m.add("logd_quota_principal_used", "The most topics, cursors or queues that one principal has created.", "kind")
	m.principalLimit = m.add("logd_quota_principal_limit", "The leader's setting max_per_principal for that kind.", "kind")
	return m
}

// Collect implements prometheus.Collector.
func (m *quotaMetrics) Collect(ch chan<- prometheus.Metric) {
	gauge(ch, m.format, float64(m.catalog.Format()))
	if u := m.catalog.JobQuota(); u.Limit > 0 {
		gauge(ch, m.used, float64(u.Rows), jobsKind)
		gauge(ch, m.limit, float64(u.Limit), jobsKind)
	}
	for _, q := range m.catalog.Quotas() {
		gauge(ch, m.used, float64(q.Used), q.Kind.String())
		gauge(ch, m.principalUsed, float64(q.ByLargest), q.Kind.String())
		if q.MaxPerPrincipal > 0 {
			gauge(ch, m.limit, float64(q.Max), q.Kind.String())
			gauge(ch, m.principalLimit, float64(q.MaxPerPrincipal), q.Kind.String())
		}
	}
}
