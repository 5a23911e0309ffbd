package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/mirror"
)

// copy mirrors the private node into the cluster. The mirror keeps no state, so it continues wherever the copies end.
func (j *job) copy(ctx context.Context) error {
	j.step(Copying)
	m, err := mirror.Open(j.mirrorConfig(), hclog.NewNullLogger())
	if err != nil {
		return err
	}
	defer m.Close()
	if dial := j.cluster.connect.Dialer; dial != nil {
		m.SetDialer(dial)
	}
	progress := cli.ShowProgress(j.env, func() string { return fmt.Sprintf("copying: %d offsets left", m.Last().LagRecords) })
	err = m.CatchUp(ctx)
	progress.Stop()
	if errors.Is(err, mirror.ErrPromoted) {
		return errAborted
	}
	if err != nil {
		return err
	}
	return j.verify(ctx)
}

func (j *job) mirrorConfig() config.MirrorFile {
	connect := j.cluster.connect
	c := config.DefaultMirror()
	c.Mirror.Timeout = max(c.Mirror.Timeout, connect.Timeout)
	c.Mirror.From = config.MirrorCluster{Addresses: []string{j.node.agent.Addr()}, TLS: j.node.admin}
	c.Mirror.To = config.MirrorCluster{Addresses: append([]string{connect.Address}, j.cluster.nodes...), TLS: config.TLS{CAFile: connect.CACert, CertFile: connect.Cert, KeyFile: connect.Key}}
	c.SPIFFERoles = strings.FieldsFunc(strings.TrimSpace(string(connect.SPIFFERoles)), func(r rune) bool { return r == ',' })
	return c
}

// verify compares the copies with the private node. The promotion cannot be undone, so it does not rest on the mirror's word alone.
func (j *job) verify(ctx context.Context) error {
	d, err := j.describeLinked(ctx)
	if err != nil {
		return err
	}
	imported, err := j.imported(ctx)
	if err != nil {
		return err
	}
	for _, want := range imported.GetTopics() {
		got := d.row(want.GetName())
		isCopy := got.GetOrigin().GetClusterId() == j.dir.state.Peer
		if !isCopy || got.GetNext() != want.GetNext() || consumerCount(got) != consumerCount(want) || got.GetFilling() {
			return fmt.Errorf("the copy of %q is incomplete: it ends at offset %d instead of %d, and has %d of %d cursors and queues",
				want.GetName(), got.GetNext(), want.GetNext(), consumerCount(got), consumerCount(want))
		}
	}
	return nil
}
