package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// warmUp is the longest time that a contender runs before the first round.
const warmUp = time.Second

// figures are the results of one measurement. Their names head the columns of a table.
type figures []figure

type figure struct {
	name  string
	value float64
}

// get returns the value of a figure, or NaN if there is none.
func (fs figures) get(name string) float64 {
	for _, f := range fs {
		if f.name == name {
			return f.value
		}
	}
	return math.NaN()
}

// row is a line of a table. It shows the medians of its rounds.
type row struct {
	name   string
	rounds []figures
}

// once returns the row of a single measurement.
func once(name string, fs figures) row { return row{name, []figures{fs}} }

func (r row) median(column string) float64 {
	var values []float64
	for _, fs := range r.rounds {
		values = append(values, fs.get(column))
	}
	return percentile(values, 50)
}

// dividedBy returns the ratios of each round. When the machine's speed varies, their median is steadier than the ratio
// of the medians.
func (r row) dividedBy(other row) row {
	ratios := row{name: r.name + " ÷ " + other.name}
	for round, fs := range r.rounds {
		fs = slices.Clone(fs)
		for i, f := range fs {
			fs[i].value /= other.rounds[round].get(f.name)
		}
		ratios.rounds = append(ratios.rounds, fs)
	}
	return ratios
}

func (r row) without(columns ...string) row {
	rest := row{name: r.name}
	for _, fs := range r.rounds {
		rest.rounds = append(rest.rounds, slices.DeleteFunc(slices.Clone(fs), func(f figure) bool { return slices.Contains(columns, f.name) }))
	}
	return rest
}

// withRange adds the lowest and the highest value of the first figure.
func (r row) withRange() row {
	var firsts []float64
	for _, fs := range r.rounds {
		firsts = append(firsts, fs[0].value)
	}
	bounds := figures{{"lowest", slices.Min(firsts)}, {"highest", slices.Max(firsts)}}
	ranged := row{name: r.name}
	for _, fs := range r.rounds {
		ranged.rounds = append(ranged.rounds, slices.Concat(fs[:1], bounds, fs[1:]))
	}
	return ranged
}

// percentile sorts the values, and returns the higher one where two qualify.
func percentile[T cmp.Ordered](values []T, p int) T {
	slices.Sort(values)
	return values[min(len(values)*p/100, len(values)-1)]
}

// contender is something that is measured beside others.
type contender struct {
	name    string
	versus  []string // the contenders by which its figures are divided, if they take part
	measure func(time.Duration) figures
}

// measure takes one measurement in a scope of its own.
func (b *bench) measure(ctx context.Context, name string, f func() figures) (fs figures) {
	check(context.Cause(ctx))
	check(b.scope(name, func() { fs = f() }))
	return fs
}

// repeat measures a fixed amount of work once per round.
func (b *bench) repeat(ctx context.Context, name string, f func() figures) row {
	r := row{name: name}
	for range b.rounds {
		r.rounds = append(r.rounds, b.measure(ctx, name, f))
	}
	return r
}

// interleave warms up each contender, and then lets them take turns.
func (b *bench) interleave(ctx context.Context, contenders []contender) []row {
	for _, c := range contenders {
		b.measure(ctx, c.name, func() figures { return c.measure(min(b.time, warmUp)) })
	}
	return b.takeTurns(ctx, contenders)
}

// takeTurns measures each contender once per round, because on a shared machine only neighbouring measurements are
// comparable. Each round begins with the next contender. It returns a row for each, and then the rows of their ratios.
func (b *bench) takeTurns(ctx context.Context, contenders []contender) []row {
	rows := make([]row, len(contenders))
	for i, c := range contenders {
		rows[i].name = c.name
	}
	for round := range b.rounds {
		for turn := range rows {
			i := (round + turn) % len(rows)
			rows[i].rounds = append(rows[i].rounds, b.measure(ctx, rows[i].name, func() figures { return contenders[i].measure(b.time) }))
		}
	}
	for i, c := range contenders {
		for j, other := range contenders {
			if slices.Contains(c.versus, other.name) {
				rows = append(rows, rows[i].dividedBy(rows[j]))
			}
		}
	}
	return rows
}

// printTable prints rows in Markdown, aligned for a terminal.
func printTable(title string, rows ...row) {
	var columns []string
	for _, r := range rows {
		for _, f := range r.rounds[0] {
			if !slices.Contains(columns, f.name) {
				columns = append(columns, f.name)
			}
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 1, ' ', 0)
	fmt.Fprintf(w, "\n| %s\t| %s\t|\n%s|\n", title, strings.Join(columns, "\t| "), strings.Repeat("| ---\t", 1+len(columns)))
	for _, r := range rows {
		fmt.Fprintf(w, "| %s\t", r.name)
		for _, column := range columns {
			fmt.Fprintf(w, "| %s\t", format(r.median(column)))
		}
		fmt.Fprintln(w, "|")
	}
	check(w.Flush())
}

// format writes a number as the manual does, with about three significant digits.
func format(v float64) string {
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return "–"
	case v < 0.1:
		return fmt.Sprintf("%.3f", v)
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	unit := math.Pow10(int(math.Log10(v)) - 2)
	s := fmt.Sprintf("%.0f", math.Round(v/unit)*unit)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func ms(d time.Duration) float64 { return d.Seconds() * 1e3 }

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// timed returns how long f takes.
func timed(f func()) time.Duration {
	begun := time.Now()
	f()
	return time.Since(begun)
}

// rate returns the amount that f reports, per second of its run.
func rate(f func() int) float64 {
	begun := time.Now()
	return float64(f()) / time.Since(begun).Seconds()
}
