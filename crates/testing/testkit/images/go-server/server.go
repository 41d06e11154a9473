// A web server on port 8080 that answers with the variable TEXT. It takes a second to start, and does not handle
// SIGTERM. A websocket gets that text in answer to its first message.
package main

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"
)

var text = os.Getenv("TEXT")

func main() {
	time.Sleep(time.Second)
	log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(answer)))
}

func answer(writer http.ResponseWriter, request *http.Request) {
	key := request.Header.Get("Sec-WebSocket-Key")
	if key == "" {
		io.Copy(io.Discard, request.Body)
		io.WriteString(writer, text)
		return
	}
	connection, stream, err := writer.(http.Hijacker).Hijack()
	if err != nil {
		return
	}
	defer connection.Close()
	accept := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	fmt.Fprintf(connection, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: %s\r\n\r\n",
		base64.StdEncoding.EncodeToString(accept[:]))
	// Each frame of the client is short: its type, its length, a mask of four bytes, and the payload (RFC 6455).
	for _, reply := range []string{"\x81" + string(rune(len(text))) + text, "\x88\x00"} {
		var head [2]byte
		if _, err := io.ReadFull(stream, head[:]); err != nil {
			return
		}
		stream.Discard(4 + int(head[1]&0x7f))
		io.WriteString(connection, reply)
	}
}
