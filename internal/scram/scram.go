// Package scram is the client side of SCRAM (RFC 5802), without channel binding and SASLprep. It
// shares no code with the broker, and a test in test/kafka compares its messages with those of franz-go.
package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"regexp"
	"strconv"
	"strings"
)

// Fewer iterations would let a false server test passwords cheaply, and more would let it occupy the
// client.
const (
	minIterations = 4096
	maxIterations = 100_000
)

// header selects no channel binding and no authorization identity.
const header = "n,,"

var (
	escapeName      = strings.NewReplacer("=", "=3D", ",", "=2C")
	challengeFormat = regexp.MustCompile(`^r=([^,]+),s=([^,]+),i=(\d+)$`)
	encode          = base64.StdEncoding.EncodeToString
)

// Client is one login.
type Client struct {
	hash      func() hash.Hash
	password  string
	nonce     string
	first     string // without the header
	signature string // the server's final message, known after its challenge
}

// Begin starts a login and returns its first message. nonce must be random and have no comma.
func Begin(h func() hash.Hash, user, password, nonce string) (*Client, []byte) {
	c := &Client{hash: h, password: password, nonce: nonce, first: "n=" + escapeName.Replace(user) + ",r=" + nonce}
	return c, []byte(header + c.first)
}

// Respond answers the server's challenge. Its second call verifies the server's signature.
func (c *Client) Respond(message []byte) (done bool, response []byte, err error) {
	if c.signature == "" {
		response, err = c.prove(string(message))
		return false, response, err
	}
	if !hmac.Equal(message, []byte(c.signature)) {
		return true, nil, fmt.Errorf("invalid server signature %q", message)
	}
	return true, nil, nil
}

func (c *Client) prove(challenge string) ([]byte, error) {
	fields := challengeFormat.FindStringSubmatch(challenge)
	if fields == nil || fields[1] == c.nonce || !strings.HasPrefix(fields[1], c.nonce) {
		return nil, fmt.Errorf("invalid challenge %q", challenge)
	}
	salt, saltErr := base64.StdEncoding.DecodeString(fields[2])
	iterations, countErr := strconv.Atoi(fields[3])
	if err := errors.Join(saltErr, countErr); err != nil {
		return nil, err
	}
	if iterations < minIterations || iterations > maxIterations {
		return nil, fmt.Errorf("the challenge must have %d to %d iterations", minIterations, maxIterations)
	}
	salted, err := pbkdf2.Key(c.hash, c.password, salt, iterations, c.hash().Size())
	if err != nil {
		return nil, err
	}
	final := "c=" + encode([]byte(header)) + ",r=" + fields[1]
	transcript := c.first + "," + challenge + "," + final
	c.signature = "v=" + encode(c.sign(c.sign(salted, "Server Key"), transcript))

	clientKey := c.sign(salted, "Client Key")
	storedKey := c.hash()
	storedKey.Write(clientKey)
	proof := c.sign(storedKey.Sum(nil), transcript)
	subtle.XORBytes(proof, proof, clientKey)
	return []byte(final + ",p=" + encode(proof)), nil
}

func (c *Client) sign(key []byte, text string) []byte {
	mac := hmac.New(c.hash, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
