class Firemq < Formula
  desc "Message broker compatible with RabbitMQ clients"
  homepage "https://github.com/firemq/firemq"
  url "https://github.com/firemq/firemq.git", tag: "v0.5.0"
  license "Apache-2.0"
  head "https://github.com/firemq/firemq.git", branch: "main"

  depends_on "go" => :build

  def install
    ENV["CGO_ENABLED"] = "0"
    system "go", "build", *std_go_args(ldflags: "-s -w"), "./cmd/firemq"
  end

  service do
    run [opt_bin/"firemq", "--data", var/"firemq"]
    keep_alive successful_exit: false
    log_path var/"log/firemq.log"
    error_log_path var/"log/firemq.log"
  end

  test do
    assert_match "0.5.0", shell_output("#{bin}/firemq version")
    system bin/"firemq", "bench", "--embedded", "--duration", "1s"
  end
end
