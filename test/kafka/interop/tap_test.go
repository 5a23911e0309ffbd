package interop_test

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
)

// tap relays connections to a broker, and notes the codecs of the batches. A client that dislikes the broker's
// versions silently stops compressing, which the stored records do not show.
type tap struct {
	address string
	seen    sync.Map // the keys are codecUse
}

type codecUse struct{ topic, codec string }

func startTap(t *testing.T, broker string) *tap {
	t.Helper()
	listener := testutil.Listen(t)
	p := &tap{address: listener.Addr().String()}
	var relays sync.WaitGroup
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { assert.NoError(t, p.relay(conn, broker)) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		relays.Wait()
	})
	return p
}

func (p *tap) hasSeen(topic, codec string) bool {
	_, ok := p.seen.Load(codecUse{topic, codec})
	return ok
}

// relay runs until either side closes its connection.
func (p *tap) relay(conn net.Conn, broker string) error {
	defer conn.Close()
	upstream, err := net.Dial("tcp", broker)
	if err != nil {
		return err
	}
	var responses sync.WaitGroup
	defer responses.Wait()
	defer upstream.Close()
	responses.Go(func() {
		_, _ = io.Copy(conn, upstream)
		conn.Close()
	})
	requests := io.TeeReader(conn, upstream)
	for {
		var size uint32
		if err := binary.Read(requests, binary.BigEndian, &size); err != nil {
			return nil
		}
		frame := make([]byte, size)
		if _, err := io.ReadFull(requests, frame); err != nil {
			return nil
		}
		if err := p.note(frame); err != nil {
			return err
		}
	}
}

func (p *tap) note(frame []byte) error {
	const codecBits = 0b111
	header := kbin.Reader{Src: frame}
	if header.Int16() != kmsg.Produce.Int16() {
		return nil
	}
	req := kmsg.ProduceRequest{Version: header.Int16()}
	header.Int32()          // the correlation id
	header.NullableString() // the client id
	if req.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	if err := req.ReadFrom(header.Src); err != nil {
		return err
	}
	for _, written := range req.Topics {
		for _, partition := range written.Partitions {
			var batch kmsg.RecordBatch
			if err := batch.ReadFrom(partition.Records); err != nil {
				return err
			}
			p.seen.Store(codecUse{written.Topic, allCodecs[batch.Attributes&codecBits]}, true)
		}
	}
	return nil
}
