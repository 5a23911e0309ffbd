package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// kcatClient translates between lines and the input and output of the program kcat.
type kcatClient target

// No test puts these delimiters into a record.
const (
	kcatKeyEnd    = "<key>"
	kcatRecordEnd = "<record>"
)

func (c kcatClient) command(ctx context.Context, args ...string) *exec.Cmd {
	common := []string{"-b", c.broker}
	if c.token != "" {
		common = append(common, "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location="+c.caFile,
			"-X", "sasl.mechanism=PLAIN", "-X", "sasl.username="+user, "-X", "sasl.password="+c.token)
	}
	cmd := exec.CommandContext(ctx, "kcat", append(common, args...)...)
	cmd.Stderr = os.Stderr
	return cmd
}

// produce starts another kcat whenever the headers or the nulls change, since kcat takes them as flags.
func (c kcatClient) produce(ctx context.Context, codec string) error {
	var producer kcatProducer
	err := eachBatch(func(batch []line.Record) error {
		for _, r := range batch {
			args := append(kcatFlags(r), "-P", "-t", c.topic, "-z", cmp.Or(codec, "none"), "-K", kcatKeyEnd, "-D", kcatRecordEnd)
			if err := producer.switchTo(c.command(ctx, args...)); err != nil {
				return err
			}
			if _, err := fmt.Fprintf(producer.input, "%s%s%s%s", r.Key, kcatKeyEnd, r.Value, kcatRecordEnd); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, producer.finish())
}

func kcatFlags(r line.Record) (flags []string) {
	if r.Key == nil || r.Value == nil {
		flags = append(flags, "-Z")
	}
	for _, h := range r.Headers {
		if h.Value == nil {
			flags = append(flags, "-H", h.Name)
		} else {
			flags = append(flags, "-H", h.Name+"="+string(h.Value))
		}
	}
	return flags
}

// kcatProducer is the running kcat, if any.
type kcatProducer struct {
	cmd   *exec.Cmd
	input io.WriteCloser
}

// switchTo replaces the running kcat by cmd, unless their arguments are equal.
func (p *kcatProducer) switchTo(cmd *exec.Cmd) error {
	if p.cmd != nil && slices.Equal(p.cmd.Args, cmd.Args) {
		return nil
	}
	if err := p.finish(); err != nil {
		return err
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	*p = kcatProducer{cmd, input}
	return cmd.Start()
}

func (p *kcatProducer) finish() error {
	if p.cmd == nil {
		return nil
	}
	return errors.Join(p.input.Close(), p.cmd.Wait())
}

func (c kcatClient) consume(ctx context.Context, group string, count int) error {
	cmd := c.command(ctx, "-G", group, "-X", "auto.offset.reset=earliest", "-c", strconv.Itoa(count), "-u", "-f", kcatFormat, c.topic)
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	output := bufio.NewReader(pipe)
	for range count {
		r, err := readKcatRecord(output)
		if err != nil {
			return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
		}
		fmt.Println(r)
	}
	return cmd.Wait()
}

// kcatFormat has a line of numbers, a line of headers, the key and the value. The length of null is -1.
const kcatFormat = `%p %o %T %K %S\n%h\n%k%s`

func readKcatRecord(output *bufio.Reader) (r line.Record, err error) {
	var keyLength, valueLength int
	if _, err := fmt.Fscanln(output, &r.Partition, &r.Offset, &r.Time, &keyLength, &valueLength); err != nil {
		return r, err
	}
	headers, err := output.ReadString('\n')
	if err != nil {
		return r, err
	}
	for header := range strings.FieldsFuncSeq(headers, func(c rune) bool { return c == ',' || c == '\n' }) {
		name, value, _ := strings.Cut(header, "=")
		h := line.Header{Name: name}
		if value != "NULL" {
			h.Value = []byte(value)
		}
		r.Headers = append(r.Headers, h)
	}
	r.Key, err = readNullable(output, keyLength)
	if err != nil {
		return r, err
	}
	r.Value, err = readNullable(output, valueLength)
	return r, err
}

func readNullable(r io.Reader, length int) ([]byte, error) {
	if length < 0 {
		return nil, nil
	}
	b := make([]byte, length)
	_, err := io.ReadFull(r, b)
	return b, err
}

func (c kcatClient) search(ctx context.Context, millis int64) (offset int64, err error) {
	output, err := c.command(ctx, "-Q", "-t", fmt.Sprintf("%s:0:%d", c.topic, millis)).Output()
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscanf(string(output), c.topic+" [0] offset %d", &offset)
	return offset, err
}

func (kcatClient) transact(context.Context) error {
	return errors.New("kcat commits only at the end of its input")
}
