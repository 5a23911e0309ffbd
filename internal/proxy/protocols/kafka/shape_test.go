package kafka

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fillRandomly gives all exported fields of v random values, and each array at least one item.
func fillRandomly(rng *rand.Rand, v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(rng.Int64())
	case kind == reflect.String:
		v.SetString(strings.Repeat("x", rng.IntN(200)))
	case kind == reflect.Pointer && rng.IntN(4) > 0:
		v.Set(reflect.New(v.Type().Elem()))
		fillRandomly(rng, v.Elem())
	case kind == reflect.Slice:
		n := 1 + rng.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillRandomly(rng, v.Index(i))
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fillRandomly(rng, v.Field(i))
		}
	}
}

// randomRequests returns a request for each version of each API that has a shape.
func randomRequests(rng *rand.Rand) (all []kmsg.Request) {
	for _, a := range servedAPIs() {
		for version := a.min; version <= a.max && a.start == nil && a.key != kmsg.ApiVersions; version++ {
			req := a.key.Request()
			fillRandomly(rng, reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			all = append(all, req)
		}
	}
	return all
}

func TestShapesMatchTheEncodingOfKmsg(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 10 {
		for _, req := range randomRequests(rng) {
			body := req.AppendTo(nil)
			_, err := countItems(req, body)
			require.NoError(t, err, "%T, version %d", req, req.GetVersion())
			if len(body) > 0 {
				_, err = countItems(req, body[:len(body)-1])
				require.Error(t, err, "the shape of %T, version %d, ends too early", req, req.GetVersion())
			}
		}
	}
}

func decodedItems(v reflect.Value) (n int) {
	if v.Kind() == reflect.Struct {
		for i := range v.NumField() {
			n += decodedItems(v.Field(i))
		}
	}
	if v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8 {
		for i := range v.Len() {
			n += 1 + decodedItems(v.Index(i))
		}
	}
	return n
}

// requireCounted fails if kmsg allocates an item that countItems has not counted (KF9).
func requireCounted(t *testing.T, key, version int16, body []byte) {
	a := (&Server{apis: servedAPIs()}).apiOf(kmsg.Key(key))
	if a == nil || requestShapes[a.key] == nil || version < a.min || version > a.max {
		return
	}
	req := newMessage(a.key, version)
	if items, err := countItems(req, body); err == nil {
		_ = req.ReadFrom(body) // a failure leaves what it has allocated
		require.LessOrEqual(t, decodedItems(reflect.ValueOf(req).Elem()), items)
	}
}

func TestCorruptRequestsAllocateOnlyCountedItems(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	for range 50 {
		for _, req := range randomRequests(rng) {
			body := append(req.AppendTo(nil), make([]byte, 100)...)
			body[rng.IntN(len(body))] = byte(rng.Uint32())
			requireCounted(t, req.Key(), req.GetVersion(), body)
		}
	}
}

func FuzzRequestBody(f *testing.F) {
	for _, req := range randomRequests(rand.New(rand.NewPCG(3, 3))) {
		f.Add(req.Key(), req.GetVersion(), req.AppendTo(nil))
	}
	f.Fuzz(requireCounted)
}
