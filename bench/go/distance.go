// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"net"
	"time"
)

// farListener simulates network latency by delaying all bytes from clients, including their window updates.
type farListener struct {
	net.Listener
	delay time.Duration
}

type chunk struct {
	bytes []byte
	due   time.Time
}

// farConn is read through a pipe, which receives each chunk after the delay.
type farConn struct {
	net.Conn
	late net.Conn
}

func (l farListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	late, feed := net.Pipe()
	chunks := make(chan chunk, 4096)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 64<<10)
		for {
			count, err := conn.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buffer[:count]), time.Now().Add(l.delay)}
		}
	}()
	go func() {
		defer feed.Close()
		for next := range chunks {
			time.Sleep(time.Until(next.due))
			// It fails once the server has closed the connection, and the rest is dropped.
			_, _ = feed.Write(next.bytes)
		}
	}()
	return farConn{conn, late}, nil
}

func (c farConn) Read(into []byte) (int, error) { return c.late.Read(into) }

func (c farConn) Close() error {
	c.late.Close()
	return c.Conn.Close()
}
