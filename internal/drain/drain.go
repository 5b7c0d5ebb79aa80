// Package drain is the contract by which a session outlives its client, so that it can process the
// input that waited when the client closed the connection.
//
// A session cannot simply leave that input in the socket. Any write to a closed client resets the
// connection, after which the client's kernel discards what it has not sent yet.
package drain

// Transport is the private view of a connection that can keep its input.
type Transport interface {
	// KeepInput postpones OnClose after the client's close or reset, until the session has received
	// all input and is not Pending. Pauses still apply. The reader calls it.
	KeepInput(Session) Input
}

// Session is called on the connection's reader.
type Session interface {
	// Buffered reports the bytes that the transport holds, after each change. The result false ends
	// reading ahead.
	Buffered(size int) (more bool)
	// Closed reports once that the client sends nothing more. All output is dropped from then on.
	Closed()
	// Pending reports whether received input still waits. It is asked after each task.
	Pending() bool
}

// Input is the transport's side. Any goroutine may call its methods.
type Input interface {
	// ReadAhead reads the socket into the buffer, even if the session is paused.
	ReadAhead(on bool)
	// CheckClosed looks for the client's close behind the unread input. It makes a system call.
	CheckClosed()
	// HangUp closes the socket, and keeps the input that has arrived.
	HangUp()
}
