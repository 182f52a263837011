// swift-tools-version: 6.2

// The Swift programs of `make bench WHAT=rpc`. They have their own package, so that a build of
// SFMedIR does not need their dependencies:
//   grpc-swift-echo  gRPC Swift 2 over HTTP/2
//   nio-echo         frames on SwiftNIO, a lower bound
import PackageDescription

let house: [SwiftSetting] = [
  .swiftLanguageMode(.v6), .enableUpcomingFeature("ExistentialAny"), .treatAllWarnings(as: .error),
]

let package = Package(
  name: "grpc-swift-peers",
  platforms: [.macOS(.v15)],
  dependencies: [
    .package(url: "https://github.com/grpc/grpc-swift-2", exact: "2.4.3"),
    .package(url: "https://github.com/grpc/grpc-swift-nio-transport", exact: "2.9.2"),
    .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
    .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
  ],
  targets: [
    .target(name: "BenchSupport", swiftSettings: house),
    .executableTarget(
      name: "grpc-swift-echo",
      dependencies: [
        "BenchSupport",
        .product(name: "GRPCCore", package: "grpc-swift-2"),
        .product(name: "GRPCNIOTransportHTTP2Posix", package: "grpc-swift-nio-transport"),
      ],
      path: "Sources/GRPCEcho", swiftSettings: house),
    .executableTarget(
      name: "nio-echo",
      dependencies: [
        "BenchSupport",
        .product(name: "NIOCore", package: "swift-nio"),
        .product(name: "NIOPosix", package: "swift-nio"),
        .product(name: "NIOSSL", package: "swift-nio-ssl"),
      ],
      path: "Sources/NIOEcho", swiftSettings: house),
  ]
)
