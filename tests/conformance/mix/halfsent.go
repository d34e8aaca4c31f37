package main

import "context"

// stopSending begins large puts that never arrive in full. Their announced lengths exceed Quorate's client budget
// under a limit, and their sent bytes sometimes do.
func (n neighbour) stopSending() {
	count, sent := n.percent(26, 33)/valueBytesMax, n.between(valueBytesMax/2, valueBytesMax*95/100)
	n.announce("%d connections send %d bytes of a put of %d", count, sent, valueBytesMax)
	for number := range count {
		client := (&stallingLink{sendable: sent}).connect(n.member())
		go client.Put(context.Background(), n.key(number), filler)
	}
}
