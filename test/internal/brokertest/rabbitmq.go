package brokertest

import (
	"cmp"
	"os"
	"path/filepath"
)

// RabbitMQDir returns the conda environment that "make rabbitmq" installs RabbitMQ into.
func RabbitMQDir() string {
	dir := cmp.Or(os.Getenv("FIREMQ_RABBITMQ_DIR"), filepath.Join(".cache", "rabbitmq"))
	if filepath.IsAbs(dir) {
		return dir
	}
	return filepath.Join(Root(), dir)
}
