package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A gateway is a client of the JSON gateway. Like curl, it opens a connection for each request.
type gateway struct {
	member member
	rate   int
}

type object map[string]any

type jsonKeyValue struct {
	Key, Value  []byte
	ModRevision int64 `json:"mod_revision,string"`
}

// A jsonResponse has the fields that are checked in a response to a range, a put or a watch.
type jsonResponse struct {
	Header struct {
		Revision int64 `json:",string"`
	}
	Kvs    []*jsonKeyValue
	Events []struct {
		Kv     *jsonKeyValue
		PrevKv *jsonKeyValue `json:"prev_kv"`
	}
	Created, Canceled bool
	CancelReason      string `json:"cancel_reason"`
}

func (kv *jsonKeyValue) message() *mvccpb.KeyValue {
	if kv == nil {
		return nil
	}
	return &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value, ModRevision: kv.ModRevision}
}

func (g gateway) post(ctx context.Context, path string, body object, read func(*json.Decoder) error) error {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return (&link{rate: g.rate}).dial(ctx, address)
	}}
	defer transport.CloseIdleConnections()
	request := must(http.NewRequestWithContext(ctx, "POST", g.member.url+path, bytes.NewReader(must(json.Marshal(body)))))
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(text))
	}
	return read(json.NewDecoder(response.Body))
}

func (g gateway) unary(ctx context.Context, path string, body object) (response jsonResponse, err error) {
	err = g.post(ctx, path, body, func(decoder *json.Decoder) error { return decoder.Decode(&response) })
	return response, err
}

func (g gateway) put(ctx context.Context, key, value string) (revision int64, err error) {
	response, err := g.unary(ctx, "/v3/kv/put", object{"key": []byte(key), "value": []byte(value)})
	return response.Header.Revision, err
}

func (g gateway) list(ctx context.Context, s span) error {
	response, err := g.unary(ctx, "/v3/kv/range", object{"key": []byte(s.start()), "range_end": []byte(s.end())})
	if err != nil {
		return err
	}
	var kvs []*mvccpb.KeyValue
	for _, kv := range response.Kvs {
		kvs = append(kvs, kv.message())
	}
	return s.check(kvs)
}

// watch is a watchSource.
func (g gateway) watch(ctx context.Context, w *watcher) error {
	request := object{"create_request": object{
		"key":            []byte(w.prefix),
		"range_end":      []byte(clientv3.GetPrefixRangeEnd(w.prefix)),
		"start_revision": w.startRevision,
		"prev_kv":        w.wantsPrevKv,
	}}
	return g.post(ctx, "/v3/watch", request, func(decoder *json.Decoder) error {
		for {
			var line struct {
				Result jsonResponse
				Error  json.RawMessage
			}
			if err := decoder.Decode(&line); err != nil {
				return err
			}
			if line.Error != nil || line.Result.Canceled {
				return fmt.Errorf("the watch ended: %s%s", line.Error, line.Result.CancelReason)
			}
			if line.Result.Created {
				w.begin(line.Result.Header.Revision)
			}
			for _, event := range line.Result.Events {
				w.receive(event.Kv.message(), event.PrevKv.message())
			}
		}
	})
}
