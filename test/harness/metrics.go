package harness

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// Metrics returns the values that the process with that admin address exports. The key of a series is its name
// and labels as /metrics prints them, such as `logd_gossip_members{role="proxy",state="alive"}`.
func Metrics(ctx context.Context, admin string) (map[string]float64, error) {
	page, err := get(ctx, "http://"+admin+"/metrics")
	if err != nil {
		return nil, err
	}
	values := map[string]float64{}
	for line := range strings.Lines(page) {
		space := strings.LastIndexByte(line, ' ') // labels may contain spaces too
		if space < 0 || line[0] == '#' {
			continue
		}
		if values[line[:space]], err = strconv.ParseFloat(strings.TrimSpace(line[space:]), 64); err != nil {
			return nil, fmt.Errorf("metric %s of %s: %w", line[:space], admin, err)
		}
	}
	return values, nil
}
