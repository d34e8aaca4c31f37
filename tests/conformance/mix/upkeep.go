package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"time"
)

// drawSnapshot adds a download of the database.
func drawSnapshot(p *plan) {
	m := p.members[p.serving()]
	p.at(p.moment(), func() {
		client := connect(m, fast)
		defer client.Close()
		call("snapshot", func(ctx context.Context) error {
			response, err := client.SnapshotWithVersion(ctx)
			if err != nil {
				return err
			}
			defer response.Snapshot.Close()
			size, err := io.Copy(io.Discard, response.Snapshot)
			if err == nil && size%512 != sha256.Size {
				return fmt.Errorf("%d bytes are not whole pages and a checksum", size)
			}
			return err
		})
	})
}

// drawPause adds the pause of a follower. A linearizable list then shows that it has caught up.
func drawPause(p *plan, d *data) {
	m, length := p.members[paused], duration/2+p.moment()/4
	p.at(p.moment()/5, func() {
		m.kit("pause")
		time.Sleep(length)
		m.kit("resume")
		listAll("list after the pause", m, d.statuses, d.blobs)
	})
}

func listAll(kind string, m member, collections ...collection) {
	client := connect(m, fast)
	defer client.Close()
	for _, c := range collections {
		call(kind, func(ctx context.Context) error { return paged(ctx, client, span{c, 0, c.keys}) })
	}
}
