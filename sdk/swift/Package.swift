// swift-tools-version:6.0
import PackageDescription

let package = Package(
  name: "FireMQ",
  platforms: [.macOS(.v13)],
  products: [.library(name: "FireMQ", targets: ["FireMQ"])],
  targets: [
    .systemLibrary(name: "CFireMQ", pkgConfig: "firemq"),
    .target(name: "FireMQ", dependencies: ["CFireMQ"]),
    .executableTarget(name: "driver", dependencies: ["FireMQ"], path: "Programs/driver"),
    .executableTarget(name: "memory", dependencies: ["FireMQ"], path: "Programs/memory"),
    .testTarget(name: "FireMQTests", dependencies: ["FireMQ"]),
  ]
)
