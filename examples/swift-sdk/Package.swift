// swift-tools-version:6.0
import PackageDescription

let package = Package(
  name: "Examples",
  platforms: [.macOS(.v13)],
  dependencies: [.package(name: "FireMQ", path: "../../sdk/swift")],
  targets: [
    .executableTarget(name: "hello", dependencies: ["FireMQ"]),
    .executableTarget(name: "work_queues", dependencies: ["FireMQ"]),
  ]
)
