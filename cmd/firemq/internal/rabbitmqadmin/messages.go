package rabbitmqadmin

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"
)

func (s *session) publish() error {
	op := operations["publish"]
	v, err := s.readFields(op, s.words)
	if err != nil {
		return err
	}
	payload := []byte(v.text("payload"))
	_, given := v["payload"]
	if !given {
		payload, err = io.ReadAll(s.In)
		if err != nil {
			return fmt.Errorf("cannot read the payload from standard input: %w", err)
		}
	}
	if !given || !utf8.Valid(payload) {
		v["payload"], v["payload_encoding"] = base64.StdEncoding.EncodeToString(payload), "base64"
	}
	if v["exchange"] == "" {
		v["exchange"] = "amq.default"
	}
	response, err := s.send(op, v)
	if err != nil {
		return err
	}
	var result struct{ Routed bool }
	err = decode(response, &result)
	if err != nil {
		return err
	}
	if !result.Routed {
		return s.report("Message published but NOT routed")
	}
	return s.report("Message published")
}

func (s *session) get() error {
	op := operations["get"]
	v, err := s.readFields(op, s.words)
	if err != nil {
		return err
	}
	if v.text("payload_file") != "" {
		return s.getToFile(op, v)
	}
	response, err := s.send(op, v)
	if err != nil {
		return err
	}
	return s.display(response, nil, "")
}

func (s *session) getToFile(op operation, v values) error {
	if count, _ := v["count"].(json.RawMessage); string(count) != "1" {
		return usagef("payload_file holds one message; omit count")
	}
	path := v.text("payload_file")
	delete(v, "payload_file")
	// The request can remove the message, so the file must be known to be writable before it.
	_, statErr := os.Lstat(path)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return fmt.Errorf("cannot write payload_file: %w", err)
	}
	defer file.Close()
	response, payload, err := s.getPayload(op, v)
	if err != nil {
		if statErr != nil {
			os.Remove(path)
		}
		return err
	}
	err = os.WriteFile(path, payload, 0o666)
	if err != nil {
		return fmt.Errorf("cannot write payload_file: %w", err)
	}
	return s.display(response, []string{"routing_key", "exchange", "message_count", "payload_bytes", "redelivered"}, "")
}

func (s *session) getPayload(op operation, v values) (response, payload []byte, err error) {
	response, err = s.send(op, v)
	if err != nil {
		return nil, nil, err
	}
	var messages []struct {
		Payload  string `json:"payload"`
		Encoding string `json:"payload_encoding"`
	}
	err = decode(response, &messages)
	switch {
	case err != nil:
		return nil, nil, err
	case len(messages) == 0:
		return nil, nil, errors.New("the queue is empty, so payload_file was not written")
	case messages[0].Encoding != "base64":
		return response, []byte(messages[0].Payload), nil
	}
	payload, err = base64.StdEncoding.DecodeString(messages[0].Payload)
	return response, payload, err
}
