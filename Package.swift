// swift-tools-version: 6.2
// A manifest cannot be split, so its targets are set densely.
// swift-format-ignore-file
import PackageDescription

/// Switches that inject faults exist in debug builds, and with `make build FAULTS=1`.
let faults: BuildSettingCondition? =
  Context.environment["SFMEDIR_FAULTS"] == "1" ? nil : .when(configuration: .debug)

/// A newer compiler has new warnings. They must stop CI, but not a user's build.
let warnings: [SwiftSetting] =
  Context.environment["SFMEDIR_WARNINGS"] == "errors" ? [.treatAllWarnings(as: .error)] : []

let house: [SwiftSetting] = warnings + [
  .swiftLanguageMode(.v6), .enableUpcomingFeature("ExistentialAny"),
  .define("FAULT_INJECTION", faults),
]
/// Modules that compute over many bytes, or that each call passes through, are optimized in debug
/// builds too. They then take up to four times as long to compile.
let alwaysOptimized = SwiftSetting.unsafeFlags(["-O"])
let fast = house + [alwaysOptimized]

/// Async functions stay on their caller's executor, so that calls on an event loop stay there.
let onLoops = house + [.enableUpcomingFeature("NonisolatedNonsendingByDefault")]

/// For modules that only ask, wait and print: optimizing them makes a release build slower, and
/// nothing else faster.
let cold = house + [.unsafeFlags(["-Onone"], .when(configuration: .release))]

let optimized: [CSetting] = [.unsafeFlags(["-O2"])]
let vectorized: [CSetting] = [.unsafeFlags(["-O3"])]
func library(_ name: String) -> LinkerSetting { .linkedLibrary(name) }

/// Puts modules into Sources/NAME, and their tests into Tests/NAME.
func layer(_ name: String, _ targets: Target...) -> [Target] {
  for target in targets {
    target.path = "\(target.isTest ? "Tests" : "Sources")/\(name)/\(target.name)"
  }
  return targets
}

let argumentParser = Target.Dependency.product(
  name: "ArgumentParser", package: "swift-argument-parser")
let crypto = Target.Dependency.product(name: "Crypto", package: "swift-crypto")
let histogram = Target.Dependency.product(name: "Histogram", package: "hdrhistogram-swift")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let toml = Target.Dependency.product(name: "TOMLKit", package: "TOMLKit")
/// SwiftPM warns about a package that no target names. On Linux these entries have no effect.
let indirect = ["SwiftASN1": "swift-asn1", "Numerics": "swift-numerics"].sorted(by: <).map {
  Target.Dependency.product(name: $0, package: $1, condition: .when(platforms: [.wasi]))
}

let package = Package(name: "SFMedIR",
  dependencies: [
    .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
    .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
    .package(url: "https://github.com/apple/swift-crypto", exact: "4.5.2"),
    .package(url: "https://github.com/LebJe/TOMLKit", exact: "0.6.0"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", exact: "0.2.0"),
    // The packages above need these. They are listed to fix their versions.
    .package(url: "https://github.com/apple/swift-asn1", exact: "1.7.4"),
    .package(url: "https://github.com/apple/swift-numerics", exact: "1.1.1"),
  ],
  cLanguageStandard: .gnu17, cxxLanguageStandard: .cxx17)

// A layer imports only from itself and from the layers before it (docs/architecture.md).
// Ids, time, secrets, files, processes, and the inner loops in C.
package.targets += layer(
  "Core",
  .target(name: "COpenSSL", cSettings: optimized, linkerSettings: ["ssl", "crypto"].map(library)),
  .target(name: "CSystem", dependencies: indirect, cSettings: vectorized),
  .target(name: "CSandbox"),
  .target(name: "CKernels", cSettings: vectorized),
  .target(name: "CSQLite", linkerSettings: [library("sqlite3")]),
  .target(name: "CPostgreSQL", linkerSettings: [library("pq")]),
  .target(name: "CArchive", linkerSettings: [library("archive")]),
  .target(name: "CExpat", linkerSettings: [library("expat")]),
  .target(name: "Base", dependencies: ["COpenSSL", "CSystem", logging], swiftSettings: fast),
  .target(name: "Secrets", dependencies: ["Base", crypto]),
  .target(name: "Processes", dependencies: ["Base", "CSystem"]),
  .target(name: "SQLite", dependencies: ["Base", "CSQLite"], swiftSettings: fast),
  .target(name: "PostgreSQL", dependencies: ["Base", "CPostgreSQL"]),
  .target(name: "XML", dependencies: ["CExpat"], swiftSettings: fast),
  .target(name: "Tables", dependencies: ["Base", "CArchive", "XML"], swiftSettings: fast),
  .target(name: "CWords", exclude: ["Lists"], linkerSettings: [library("stemmer")]),
  .target(name: "Words", dependencies: ["Base", "CWords"], swiftSettings: fast),
  .testTarget(name: "TablesTests", dependencies: ["Base", "CArchive", "Tables", "TestScheduling"]),
  .testTarget(name: "WordsTests", dependencies: ["TestScheduling", "Words"]),
  .testTarget(name: "BaseTests", dependencies: ["Base", "TestScheduling", "TestSupport"]))

// The messages of Protos/, TLS, RPC, HTTP and metrics.
package.targets += layer(
  "Net",
  .target(name: "CWire", cSettings: optimized, linkerSettings: [library("protobuf-c")]),
  .target(name: "Messages", dependencies: ["Base", "CWire"]),
  .target(name: "CSiteWire", dependencies: ["CWire"]),
  .target(name: "SiteMessages", dependencies: ["CSiteWire", "Messages"]),
  .target(name: "Transport", dependencies: ["Base", "COpenSSL", "CSystem"],
    swiftSettings: onLoops + [alwaysOptimized]),
  .target(name: "Monitoring", dependencies: ["Base"], swiftSettings: onLoops),
  .target(name: "CMicroHTTPD", linkerSettings: [library("microhttpd")]),
  .target(name: "CCurl", linkerSettings: [library("curl")]),
  .target(name: "HTTPClient", dependencies: ["Base", "CCurl"]),
  .target(name: "CJose", linkerSettings: [library("cjose")]),
  .target(name: "HTTP", dependencies: ["Base", "CMicroHTTPD", "Monitoring", "Transport"]),
  .target(name: "RPC", dependencies: ["Base", "CWire", "Messages", "Monitoring", "Transport",
    logging], swiftSettings: onLoops + [alwaysOptimized]),
  .testTarget(name: "InteropTests", dependencies: ["Base", "Messages", "RPC", "SiteMessages",
    "TestScheduling", "TestSupport", logging]),
  .testTarget(name: "MessagesTests", dependencies: ["Base", "CWire", "Messages", "SiteMessages",
    "TestScheduling", "TestSupport"]),
  .testTarget(name: "MonitoringTests", dependencies: ["Base", "Monitoring", "TestScheduling"]),
  .testTarget(name: "HTTPTests", dependencies: ["Base", "HTTP", "Monitoring", "TestScheduling",
    "TestSupport", "Transport"]),
  .testTarget(name: "RPCTests", dependencies: ["Base", "CSystem", "CWire", "Enrollment",
    "LearningMessages", "Messages", "RPC", "RPCTesting", "SiteMessages", "TestScheduling",
    "TestSupport", "Transport", logging]),
  .testTarget(name: "TransportTests", dependencies: ["Base", "TestScheduling", "TestSupport",
    "Transport"]))

// Segment files, cipher, shadows and the replicated log.
package.targets += layer(
  "Storage",
  .target(name: "CISAL", cSettings: optimized, linkerSettings: [library("isal")]),
  .target(name: "SegmentStore", dependencies: ["Base"], swiftSettings: fast),
  .target(name: "Buckets", dependencies: ["Base", "COpenSSL", "HTTPClient", "XML"]),
  .target(name: "CZstd", cSettings: [.unsafeFlags(["-O3"])], linkerSettings: [library("zstd")]),
  .target(name: "Shadows", dependencies: ["Base", "CISAL", "CKernels", "COpenSSL"],
    swiftSettings: fast),
  .target(name: "ImageCipher", dependencies: ["Base", "CKernels", "CZstd"], swiftSettings: fast),
  // Generic over the identifier: without this its users search through unspecialised code.
  .target(name: "HammingIndex", dependencies: ["CKernels"], swiftSettings: fast +
    [.unsafeFlags(["-cross-module-optimization"])]),
  .target(name: "Raft", swiftSettings: fast),
  .target(name: "Consensus", dependencies: ["Base", "Messages", "RPC", "Raft", "SegmentStore",
    logging]),
  .testTarget(name: "BucketsTests", dependencies: ["Base", "Buckets", "TestScheduling"]),
  .testTarget(name: "ConsensusTests", dependencies: ["Base", "Consensus", "Messages", "Raft",
    "SegmentStore", "Simulator", "TestScheduling", "TestSupport", logging]),
  .testTarget(name: "HammingIndexTests", dependencies: ["Base", "HammingIndex", "TestScheduling"],
    swiftSettings: fast),
  .testTarget(name: "ImageCipherTests", dependencies: ["Base", "CKernels", "ImageCipher",
    "TestScheduling", "TestSupport"], swiftSettings: fast),
  .testTarget(name: "RaftTests", dependencies: ["Raft", "TestScheduling"],
    exclude: ["Transcripts"]),
  .testTarget(name: "SegmentStoreTests", dependencies: ["Base", "CSystem", "SegmentStore",
    "Simulator", "TestScheduling", "TestSupport"]),
  .testTarget(name: "ShadowsTests", dependencies: ["Base", "CISAL", "CKernels", "Shadows",
    "TestScheduling"]))

// File formats, both networks and the ranking.
package.targets += layer(
  "Pictures",
  .target(name: "CZlib", linkerSettings: [library("z")]),
  .target(name: "CImage", cSettings: [.unsafeFlags(["-O3", "-isystem", "/usr/include/nifti"])],
    linkerSettings: ["png", "jpeg", "tiff", "nifti2"].map(library)),
  .target(name: "CDicom", cxxSettings: [.unsafeFlags(["-O2"])], linkerSettings: ["dcmjpeg", "oflog",
    "dcmdata", "ofstd", "charls", "openjp2"].map(library)),
  .target(name: "CThumbnailMap", exclude: ["map.bin"]),
  .target(name: "CIntegerLayers", cSettings: vectorized),
  .target(name: "CPoppler", linkerSettings: [library("poppler-cpp")]),
  .target(name: "CText", cxxSettings: [.unsafeFlags(["-O2", "-isystem", "/usr/include/opencv4"])],
    linkerSettings: ["opencv_dnn", "opencv_imgproc", "opencv_core"].map(library)),
  .target(name: "COpenBLAS", cSettings: vectorized, linkerSettings: [library("openblas")]),
  .target(name: "Dicom", dependencies: ["Base", "CSystem", "CZlib", "Words"], swiftSettings: fast),
  .target(name: "DicomNetwork", dependencies: ["Base", "Dicom", "Transport"],
    swiftSettings: onLoops),
  .target(name: "DicomWeb", dependencies: ["Base", "CDicom", "Dicom"]),
  .target(name: "Imaging", dependencies: ["Base", "CDicom", "CImage", "Dicom"],
    swiftSettings: fast),
  .target(name: "DeepHash", dependencies: ["Base", "CKernels", "COpenBLAS"], swiftSettings: fast),
  .target(name: "ImageEncoder", dependencies: ["Base", "CIntegerLayers", "CKernels", "COpenBLAS",
    "DeepHash"], swiftSettings: fast),
  .target(name: "Similarity", dependencies: ["Base", "CKernels", "COpenBLAS", "CThumbnailMap",
    "DeepHash", "ImageEncoder", "Imaging"], swiftSettings: fast),
  .target(name: "CSentencePiece", linkerSettings: [library("sentencepiece")]),
  .target(name: "SentenceModel", dependencies: ["Base", "CKernels", "CSentencePiece", "DeepHash"],
    swiftSettings: fast),
  .target(name: "Inference", dependencies: ["Base", "HTTPClient", "ImageEncoder", "Similarity"],
    swiftSettings: fast),
  .target(name: "PictureReading", dependencies: ["Base", "CSandbox", "CSystem", "Dicom",
    "ImageEncoder", "Imaging", "Messages", "Monitoring", "Processes", "RPC", "Similarity",
    "SiteMessages", logging]),
  .testTarget(name: "DeepHashTests", dependencies: ["Base", "CAllocationCount", "CKernels",
    "DeepHash", "HashTraining", "TestScheduling", "TrainingSteps"],
    resources: [.copy("Resources")]),
  .testTarget(name: "DicomNetworkTests", dependencies: ["Base", "Dicom", "DicomNetwork",
    "TestScheduling", "Transport"]),
  .testTarget(name: "DicomTests", dependencies: ["Base", "Dicom", "DicomWeb", "TestScheduling",
    "Words"]),
  .testTarget(name: "InferenceTests", dependencies: ["Base", "Inference", "Similarity",
    "TestScheduling"]),
  .testTarget(name: "ImagingTests", dependencies: ["Base", "CZlib", "Dicom", "Imaging",
    "TestScheduling"]),
  .testTarget(name: "PictureReadingTests", dependencies: ["Base", "CArchive", "Dicom",
    "ImageTestSupport", "Imaging", "Messages", "PictureReading", "RPC", "Similarity",
    "SiteMessages", "TestScheduling", "TestSupport"]),
  .testTarget(name: "SimilarityTests", dependencies: ["Base", "CIntegerLayers", "CKernels",
    "DeepHash", "ImageEncoder", "Imaging", "SentenceModel", "Similarity", "TestScheduling"],
    resources: [.copy("Resources")]))

// What all daemons share: identities, keys, audit, configuration.
package.targets += layer(
  "Cluster",
  .target(name: "Enrollment", dependencies: ["Base", "COpenSSL", "Messages", "RPC", logging]),
  .target(name: "Keys", dependencies: ["Base", "Enrollment", "Messages", "Processes", "RPC",
    "Secrets", logging]),
  .target(name: "Audit", dependencies: ["Base", "Messages", "Monitoring", "RPC",
    logging], swiftSettings: onLoops),
  .target(name: "DaemonSupport", dependencies: ["Audit", "Base", "CSystem", "Enrollment", "HTTP",
    "Keys", "Messages", "Monitoring", "RPC", logging, toml]),
  .testTarget(name: "AuditTests", dependencies: ["Audit", "Base", "Messages", "RPC", "RPCTesting",
    "SiteMessages", "SitePolicy", "TestScheduling", "TestSupport"]),
  .testTarget(name: "DaemonSupportTests", dependencies: ["Base", "CSystem", "DaemonSupport",
    "Enrollment", "Messages", "Monitoring", "RPC", "SegmentStore", "TestScheduling", "TestSupport",
    logging]),
  .testTarget(name: "EnrollmentTests", dependencies: ["Base", "DaemonSupport", "Enrollment",
    "Keys", "Messages", "RPC", "Secrets", "SiteMessages", "SitePolicy", "TestScheduling",
    "TestSupport", logging]))

// What a site's daemons and doors share: cases, their rules, the client, and sealing.
package.targets += layer(
  "Site",
  .target(name: "CFindings", exclude: ["starter.txt"]),
  .target(name: "Cases", dependencies: ["Base", "CFindings", "Dicom", "Imaging", "Messages",
    "RPC", "SiteMessages", "Tables", "Words"]),
  .target(name: "SiteRules", dependencies: ["Base", "Cases", "Dicom", "Messages", "RPC",
    "SiteMessages"]),
  .target(name: "CSheet", exclude: ["sheet.css", "sheet.js"]),
  .target(name: "SiteClient", dependencies: ["Base", "CArchive", "CSheet", "Cases", "Dicom",
    "DicomWeb", "Enrollment", "Messages", "RPC", "SiteMessages", logging]),
  .target(name: "ImagePipeline", dependencies: ["Base", "BoundedCache", "Cases", "DeepHash",
    "Dicom", "Enrollment", "ImageCipher", "ImageEncoder", "Imaging", "Inference", "Keys",
    "Messages", "PictureReading", "RPC", "Similarity", "SiteMessages", "SiteRules", logging]),
  .target(name: "SitePolicy", dependencies: ["Audit", "DaemonSupport", "Enrollment", "Messages",
    "RPC", "SiteMessages"]),
  .target(name: "Jobs", dependencies: ["Base", "SiteMessages", logging]),
  .target(name: "BoundedCache", dependencies: ["Base"]),
  .testTarget(name: "BoundedCacheTests", dependencies: ["Base", "BoundedCache", "TestScheduling"]),
  .testTarget(name: "JobsTests", dependencies: ["Base", "Jobs", "SiteMessages", "TestScheduling",
    "TestSupport"]),
  .testTarget(name: "CasesTests", dependencies: ["Base", "Cases", "Dicom", "Messages",
    "SiteMessages", "Tables", "TestScheduling", "Words"]),
  .testTarget(name: "SiteClientTests", dependencies: ["Base", "Cases", "Dicom", "Enrollment",
    "ImageTestSupport", "Messages", "RPC", "SiteClient", "SiteMessages", "TestScheduling",
    "TestSupport"]),
  .testTarget(name: "ImagePipelineTests", dependencies: ["Base", "Cases", "DeepHash", "Dicom",
    "Enrollment", "ImageCipher", "ImagePipeline", "ImageTestSupport", "Imaging", "Keys",
    "Messages", "RPC", "Similarity", "SiteMessages", "SiteRules", "TestScheduling",
    "TestSupport"]))

// The roles, which meet only through Protos/.
package.targets += layer(
  "Roles",
  .target(name: "KeyControl", dependencies: ["Audit", "Base", "DaemonSupport", "Enrollment",
    "Keys", "Messages", "RPC", "Shadows", logging]),
  .target(name: "MasterState", dependencies: ["Base", "Consensus", "Enrollment", "HammingIndex",
    "Keys", "Messages", "RPC", "Raft", "SQLite"]),
  .target(name: "MasterCloud", dependencies: ["Audit", "Base", "Consensus", "DaemonSupport",
    "Enrollment", "Keys", "MasterState", "Messages", "Monitoring", "RPC", "Raft", "SQLite",
    "Shadows", logging]),
  .target(name: "SlaveCloud", dependencies: ["Audit", "Base", "Buckets", "DaemonSupport",
    "Enrollment", "Messages", "Monitoring", "RPC", "SegmentStore", logging]),
  .target(name: "OwnerCore", dependencies: ["Base", "Cases", "Dicom", "DicomWeb", "Enrollment",
    "ImageCipher", "ImagePipeline", "Jobs", "Keys", "Messages", "PictureReading", "RPC",
    "SiteMessages", "SiteRules", logging]),
  .target(name: "OwnerErasures", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline", "Keys",
    "Messages", "OwnerCore", "RPC", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerHistory", dependencies: ["Base", "Cases", "ImagePipeline", "Jobs",
    "Messages", "OwnerCore", "RPC", "SiteMessages", "SiteRules", logging]),
  .target(name: "OwnerModels", dependencies: ["Base", "Enrollment", "ImageEncoder",
    "ImagePipeline", "Inference", "Jobs", "Keys", "Messages", "OwnerCore", "RPC", "SiteMessages",
    logging]),
  .target(name: "OwnerPatients", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline", "Jobs",
    "Messages", "OwnerCore", "RPC", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerPixels", dependencies: ["Base", "Cases", "ImagePipeline", "Jobs",
    "Messages", "OwnerCore", "PictureReading", "RPC", "SiteMessages", "SiteRules", logging]),
  .target(name: "OwnerReports", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline", "Jobs",
    "Messages", "OwnerCore", "PictureReading", "RPC", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerRetention", dependencies: ["Base", "Cases", "Dicom", "Enrollment",
    "ImagePipeline", "Messages", "OwnerCore", "RPC", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerSenders", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline", "Jobs",
    "Messages", "OwnerCore", "RPC", "Secrets", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerTraining", dependencies: ["Base", "Cases", "Enrollment", "ImageCipher",
    "ImagePipeline", "Jobs", "Keys", "Messages", "OwnerCore", "RPC", "Similarity", "SiteMessages",
    "SiteRules", "Words"]),
  .target(name: "OwnerTransfer", dependencies: ["Base", "Cases", "ImagePipeline", "Messages",
    "OwnerCore", "RPC", "SiteMessages", "SiteRules"]),
  .target(name: "OwnerUpkeep", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline", "Jobs",
    "Keys", "Messages", "OwnerCore", "RPC", "SiteMessages", "SiteRules", logging]),
  .target(name: "ImageOwner", dependencies: ["Base", "DaemonSupport", "Enrollment",
    "ImagePipeline", "Jobs", "Keys", "Messages", "Monitoring", "OwnerCore", "OwnerErasures",
    "OwnerHistory", "OwnerModels", "OwnerPatients", "OwnerPixels", "OwnerReports",
    "OwnerRetention", "OwnerSenders", "OwnerTraining", "OwnerTransfer", "OwnerUpkeep",
    "PictureReading", "RPC", "SiteMessages", "SitePolicy", logging]),
  .target(name: "Catalogue", dependencies: ["Base", "Cases", "Dicom", "Enrollment", "ImageCipher",
    "ImagePipeline", "Imaging", "Keys", "Messages", "PostgreSQL", "RPC", "SQLite", "Similarity",
    "SiteMessages", "SiteRules", "Words"]),
  .target(name: "UserCore", dependencies: ["Base", "BoundedCache", "Cases", "Catalogue",
    "DeepHash", "Dicom", "Enrollment", "ImageCipher", "ImagePipeline", "Jobs", "Keys", "Messages",
    "Monitoring", "PictureReading", "RPC", "Similarity", "SiteMessages", "SiteRules", "Words",
    logging]),
  .target(name: "UserDatasets", dependencies: ["Base", "Cases", "Catalogue", "Dicom",
    "ImagePipeline", "Jobs", "Messages", "RPC", "Similarity", "SiteMessages", "SiteRules",
    "UserCore"]),
  .target(name: "UserFindings", dependencies: ["Base", "Cases", "Catalogue", "Enrollment",
    "ImagePipeline", "Jobs", "Messages", "RPC", "Similarity", "SiteMessages", "UserCore",
    "Words"]),
  .target(name: "UserListing", dependencies: ["Base", "Cases", "Catalogue", "Jobs", "Messages",
    "SentenceModel", "Similarity", "SiteMessages", "UserCore", "Words"]),
  .target(name: "UserLists", dependencies: ["Base", "Cases", "ImagePipeline", "Messages", "RPC",
    "SiteMessages", "UserCore"]),
  .target(name: "UserPriors", dependencies: ["Base", "Cases", "Catalogue", "Messages", "RPC",
    "Similarity", "SiteMessages", "SiteRules", "UserCore"]),
  .target(name: "UserQuality", dependencies: ["Base", "Cases", "Catalogue", "Dicom", "Messages",
    "RPC", "Similarity", "SiteMessages", "SiteRules", "UserCore"]),
  .target(name: "UserSearch", dependencies: ["Base", "Cases", "Catalogue", "Dicom", "Enrollment",
    "ImageEncoder", "ImagePipeline", "Imaging", "Jobs", "Messages", "PictureReading", "RPC",
    "Similarity", "SiteMessages", "SiteRules", "UserCore"]),
  .target(name: "UserViewing", dependencies: ["Base", "Cases", "Catalogue", "Dicom", "DicomWeb",
    "ImagePipeline", "Imaging", "Jobs", "Messages", "PictureReading", "RPC", "SiteMessages",
    "SiteRules", "UserCore"]),
  .target(name: "ImageUser", dependencies: ["Base", "Catalogue", "DaemonSupport", "ImagePipeline",
    "Messages", "Monitoring", "PictureReading", "RPC", "SentenceModel", "SitePolicy", "UserCore",
    "UserDatasets", "UserFindings", "UserListing", "UserLists", "UserPriors", "UserQuality",
    "UserSearch", "UserViewing", "Words", logging]),
  .target(name: "CPage"),
  .target(name: "WebServer", dependencies: ["Base", "CJose", "CPage", "CZstd", "Cases",
    "DaemonSupport", "Dicom", "DicomWeb", "Enrollment", "HTTP", "HTTPClient", "Messages",
    "Monitoring", "RPC", "SiteClient", "SiteMessages", "SitePolicy", "Tables", logging], exclude:
    ["Page"]),
  .target(name: "Gateway", dependencies: ["Base", "Cases", "DaemonSupport", "Dicom",
    "DicomNetwork", "DicomWeb", "Enrollment", "Messages", "Monitoring", "RPC", "Secrets",
    "SiteClient", "SiteMessages", "SitePolicy", logging]),
  .testTarget(name: "WebServerTests", dependencies: ["Base", "Cases", "HTTP", "ImagePipeline",
    "ImageTestSupport", "Messages", "RPC", "SiteMessages", "TestScheduling", "TestSupport",
    "Transport", "WebServer", crypto]),
  .testTarget(name: "GatewayTests", dependencies: ["Base", "Cases", "DaemonSupport", "Dicom",
    "DicomNetwork", "Enrollment", "Gateway", "Messages", "RPC", "Secrets", "Simulator",
    "SiteClient", "SiteMessages", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerCoreTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Imaging", "Messages", "OwnerCore", "OwnerTestSupport", "RPC",
    "SiteMessages", "SiteRules", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerErasuresTests", dependencies: ["Base", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerErasures", "OwnerTestSupport", "RPC",
    "SiteMessages", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerHistoryTests", dependencies: ["Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerTestSupport", "RPC", "SiteMessages",
    "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerModelsTests", dependencies: ["Base", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Imaging", "Messages", "OwnerCore", "OwnerModels", "OwnerTestSupport",
    "PictureReading", "Similarity", "SiteMessages", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerPatientsTests", dependencies: ["Base", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerPatients", "OwnerTestSupport", "RPC",
    "SiteMessages", "SiteRules", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerPixelsTests", dependencies: ["Base", "Dicom", "ImageOwner",
    "ImagePipeline", "ImageTestSupport", "Keys", "Messages", "OwnerCore", "OwnerPixels",
    "OwnerTestSupport", "PictureReading", "RPC", "SiteMessages", "SiteRules", "TestScheduling",
    "TestSupport"]),
  .testTarget(name: "OwnerReportsTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageOwner", "ImageTestSupport", "Jobs", "Keys", "Messages", "OwnerCore", "OwnerReports",
    "OwnerTestSupport", "RPC", "SiteClient", "SiteMessages", "SiteRules", "TestScheduling",
    "TestSupport"]),
  .testTarget(name: "OwnerRetentionTests", dependencies: ["Base", "Dicom", "ImageTestSupport",
    "Messages", "OwnerCore", "OwnerTestSupport", "RPC", "SiteClient", "SiteMessages", "SiteRules",
    "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerSendersTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerSenders", "OwnerTestSupport", "RPC",
    "Secrets", "SiteClient", "SiteMessages", "SiteRules", "TestScheduling", "TestSupport"]),
  .testTarget(name: "OwnerUpkeepTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerTestSupport", "OwnerUpkeep", "RPC",
    "SiteMessages", "SiteRules", "TestScheduling", "TestSupport"]),
  .testTarget(name: "ImageOwnerTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "OwnerCore", "OwnerTestSupport", "RPC", "SiteMessages",
    "SiteRules", "TestScheduling", "TestSupport"]),
  .testTarget(name: "UserCoreTests", dependencies: ["Base", "Catalogue", "Dicom", "Enrollment",
    "ImageEncoder", "ImagePipeline", "ImageTestSupport", "Imaging", "Keys", "MasterCloud",
    "MasterState", "Messages", "RPC", "Similarity", "SiteMessages", "TestScheduling",
    "TestSupport", "UserCore", "UserTestSupport"]),
  .testTarget(name: "UserDatasetsTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "RPC", "Similarity", "SiteClient", "SiteMessages", "SiteRules",
    "TestScheduling", "UserTestSupport"]),
  .testTarget(name: "UserFindingsTests", dependencies: ["Base", "Cases", "ImageEncoder",
    "ImagePipeline", "ImageTestSupport", "Messages", "RPC", "SiteMessages", "TestScheduling",
    "TestSupport", "UserCore", "UserFindings", "UserTestSupport"]),
  .testTarget(name: "UserListingTests", dependencies: ["Base", "Cases", "Dicom", "DicomWeb",
    "Enrollment", "ImagePipeline", "ImageTestSupport", "Imaging", "Messages", "RPC",
    "SentenceModel", "SiteClient", "SiteMessages", "SiteRules", "TestScheduling", "TestSupport",
    "UserCore", "UserListing", "UserTestSupport"]),
  .testTarget(name: "UserListsTests", dependencies: ["Base", "ImagePipeline", "ImageTestSupport",
    "Messages", "RPC", "SiteMessages", "TestScheduling", "UserCore", "UserLists",
    "UserTestSupport"]),
  .testTarget(name: "UserPriorsTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Messages", "RPC", "SiteMessages", "TestScheduling", "TestSupport",
    "UserCore", "UserPriors", "UserTestSupport", "UserViewing"]),
  .testTarget(name: "UserQualityTests", dependencies: ["Base", "Dicom", "ImageTestSupport",
    "Messages", "RPC", "SiteClient", "SiteMessages", "TestScheduling", "UserTestSupport"]),
  .testTarget(name: "UserSearchTests", dependencies: ["Base", "Cases", "Dicom", "ImageEncoder",
    "ImagePipeline", "ImageTestSupport", "Imaging", "Keys", "Messages", "RPC", "Similarity",
    "SiteClient", "SiteMessages", "SiteRules", "TestScheduling", "TestSupport", "UserCore",
    "UserSearch", "UserTestSupport"]),
  .testTarget(name: "UserViewingTests", dependencies: ["Base", "Cases", "Dicom", "ImagePipeline",
    "ImageTestSupport", "Imaging", "Keys", "Messages", "RPC", "SiteMessages", "TestScheduling",
    "TestSupport", "UserCore", "UserTestSupport", "UserViewing"]),
  .testTarget(name: "ImageUserTests", dependencies: ["Base", "Cases", "Dicom", "ImageOwner",
    "ImagePipeline", "ImageTestSupport", "Messages", "OwnerCore", "RPC", "SiteClient",
    "SiteMessages", "SiteRules", "TestScheduling", "TestSupport", "UserCore", "UserTestSupport"]),
  .testTarget(name: "KeyControlTests", dependencies: ["Audit", "Base", "DaemonSupport",
    "Enrollment", "KeyControl", "Keys", "Messages", "RPC", "TestScheduling", "TestSupport",
    logging], resources: [.copy("Resources")]),
  .testTarget(name: "MasterCloudTests", dependencies: ["Base", "Consensus", "Enrollment", "Keys",
    "MasterCloud", "MasterState", "Messages", "RPC", "RPCTesting", "Raft", "SQLite", "SegmentStore",
    "Shadows", "SlaveCloud", "TestScheduling", "TestSupport", logging]),
  .testTarget(name: "SlaveCloudTests", dependencies: ["Base", "Enrollment", "Messages", "RPC",
    "RPCTesting", "SegmentStore", "SlaveCloud", "TestScheduling", "TestSupport", logging]))

// The command line.
package.targets += layer(
  "CLI",
  .target(name: "Terminal", dependencies: ["Base", "Messages", "RPC", argumentParser],
    swiftSettings: cold),
  .target(name: "ClusterClient", dependencies: ["Base", "CWire", "Cases", "DaemonSupport",
    "Dicom", "Enrollment", "Imaging", "Messages", "RPC", "SiteClient", "SiteMessages", "Tables",
    "Terminal", argumentParser, logging], swiftSettings: cold),
  .target(name: "Installation", dependencies: ["Base", "Buckets", "ClusterClient", "DaemonSupport",
    "Enrollment", "KeyControl", "MasterCloud", "Messages", "Processes", "RPC", "Terminal", logging],
    swiftSettings: cold),
  .target(name: "DevCluster", dependencies: ["Base", "ClusterClient", "DaemonSupport",
    "Enrollment", "HTTPClient", "ImageEncoder", "Installation", "KeyControl", "Messages",
    "PictureReading", "Processes", "RPC", "SentenceModel", "Similarity", "SiteMessages",
    "Terminal", logging], swiftSettings: cold),
  .target(name: "ArchiveReader", dependencies: ["Base", "Buckets", "Cases", "ClusterClient",
    "DaemonSupport", "Enrollment", "ImagePipeline", "KeyControl", "Keys", "MasterState",
    "Messages", "RPC", "SQLite", "SegmentStore", "Shadows", "SiteClient", "SiteMessages",
    "SiteRules", "SlaveCloud", "Terminal"], swiftSettings: cold),
  .target(name: "CommandLineTool", dependencies: ["ArchiveReader", "Audit", "Base", "Cases",
    "ClusterClient", "DaemonSupport", "DevCluster", "Dicom", "Enrollment", "Imaging", "Inference",
    "Installation", "KeyControl", "Keys", "MasterCloud", "MasterState", "Messages", "RPC",
    "SegmentStore", "SiteClient", "SiteMessages", "SitePolicy", "Terminal", argumentParser],
    swiftSettings: cold),
  .testTarget(name: "CommandLineToolTests", dependencies: ["Base", "Cases", "ClusterClient",
    "CommandLineTool", "DaemonSupport", "DevCluster", "Dicom", "Enrollment", "ImagePipeline",
    "ImageTestSupport", "Installation", "Messages", "OwnerCore", "OwnerTestSupport", "RPC",
    "SiteClient", "SiteMessages", "SiteRules", "Terminal", "TestScheduling", "TestSupport",
    argumentParser]),
  .testTarget(name: "FormatTests", dependencies: ["Audit", "Base", "Buckets", "Campaigns",
    "Cases", "ClusterClient", "DaemonSupport", "DeepHash", "Dicom", "DicomWeb", "Enrollment",
    "Federation", "ImageCipher", "ImageEncoder", "ImagePipeline", "Inference", "KeyControl",
    "Keys", "Messages", "RPC", "SegmentStore", "Shadows", "Similarity", "SiteMessages",
    "TestScheduling", "WebServer", "Words"]))

// Main files.
package.targets += layer(
  "Programs",
  .executableTarget(name: "sfmedir", dependencies: ["CommandLineTool", "DaemonSupport",
    "Terminal"]),
  .executableTarget(name: "sfmedir-kce", dependencies: ["Base", "DaemonSupport", "Enrollment",
    "KeyControl", "Messages", "RPC", argumentParser]),
  .executableTarget(name: "sfmedir-mcs", dependencies: ["Base", "DaemonSupport", "MasterCloud",
    argumentParser]),
  .executableTarget(name: "sfmedir-scs", dependencies: ["Base", "DaemonSupport", "SlaveCloud",
    argumentParser]),
  .executableTarget(name: "sfmedir-mo", dependencies: ["Base", "DaemonSupport", "ImageOwner",
    argumentParser]),
  .executableTarget(name: "sfmedir-mu", dependencies: ["Base", "DaemonSupport", "ImageUser",
    argumentParser]),
  .executableTarget(name: "sfmedir-pacs", dependencies: ["Base", "DaemonSupport", "Gateway",
    argumentParser]),
  .executableTarget(name: "sfmedir-web", dependencies: ["Base", "DaemonSupport", "WebServer",
    argumentParser]),
  .executableTarget(name: "sfmedir-reader", dependencies: ["Base", "CArchive", "CPoppler", "CZlib",
    "Dicom", "Messages", "PictureReading", argumentParser]),
  .executableTarget(name: "sfmedir-detector", dependencies: ["Base", "CText", "Imaging", "Messages",
    "PictureReading", argumentParser]),
  .testTarget(name: "ClusterTests", dependencies: ["ArchiveReader", "Base", "ClusterClient",
    "Consensus", "DevCluster", "Dicom", "Enrollment", "ImageCipher", "ImageEncoder",
    "ImagePipeline", "ImageTestSupport", "Imaging", "KeyControl", "Keys", "LearningMessages",
    "LearningPolicy", "MasterState", "Messages", "RPC", "Raft", "SQLite", "SegmentStore",
    "Similarity", "SiteMessages", "Terminal", "TestScheduling", "TestSupport", logging], exclude:
    ["hub.py"]))

// Training and federation, with their own programs. No program of the archive links them.
package.targets += layer(
  "Learning",
  .target(name: "CLearningWire", dependencies: ["CWire"]),
  .target(name: "LearningMessages", dependencies: ["CLearningWire", "Messages"]),
  .target(name: "LearningPolicy", dependencies: ["DaemonSupport", "Enrollment", "LearningMessages",
    "Messages", "RPC"]),
  .target(name: "Campaigns", dependencies: ["Base"]),
  .target(name: "Federation", dependencies: ["Base", "LearningMessages", "Messages", "Secrets",
    "Shadows"], swiftSettings: fast),
  .target(name: "TrainingSteps", dependencies: ["Base", "CKernels", "DeepHash"],
    swiftSettings: fast),
  .target(name: "HashTraining", dependencies: ["Base", "CKernels", "Campaigns", "DeepHash", "Dicom",
    "ImageEncoder", "Imaging", "Messages", "Similarity", "Tables", "TrainingSteps"]),
  .target(name: "Coordinator", dependencies: ["Base", "Campaigns", "DaemonSupport", "Federation",
    "LearningMessages", "LearningPolicy", "Messages", "Monitoring", "RPC", logging]),
  .target(name: "Participant", dependencies: ["Base", "Campaigns", "DaemonSupport", "Enrollment",
    "Federation", "LearningMessages", "LearningPolicy", "Messages", "Monitoring", "Processes",
    "RPC", "Similarity", "SiteMessages", logging]),
  .target(name: "ModelCommands", dependencies: ["Base", "Campaigns", "DeepHash", "HashTraining",
    "ImageEncoder", "Imaging", "Similarity", "Terminal", "TrainingSteps", argumentParser],
    swiftSettings: cold),
  .target(name: "SearchBench", dependencies: ["Base", "Cases", "ClusterClient", "DevCluster",
    "HashTraining", "ImageCipher", "ImageEncoder", "Inference", "Messages", "ModelCommands",
    "Processes", "RPC", "Similarity", "SiteClient", "SiteMessages", "Tables", "Terminal",
    argumentParser]),
  .target(name: "LearnTool", dependencies: ["Base", "Campaigns", "ClusterClient", "Enrollment",
    "LearningMessages", "Messages", "ModelCommands", "RPC", "SearchBench", "Similarity",
    "SiteClient", "Terminal", argumentParser], swiftSettings: cold),
  .executableTarget(name: "sfmedir-learn", dependencies: ["DaemonSupport", "LearnTool",
    "Terminal"]),
  .executableTarget(name: "sfmedir-coordinator", dependencies: ["Base", "Coordinator",
    "DaemonSupport", argumentParser]),
  .executableTarget(name: "sfmedir-participant", dependencies: ["Base", "DaemonSupport",
    "Participant", argumentParser]),
  .executableTarget(name: "sfmedir-trainer", dependencies: ["Base", "CSandbox", "Campaigns",
    "Dicom", "HashTraining", argumentParser], swiftSettings: cold),
  .testTarget(name: "FederationTests", dependencies: ["Base", "Federation", "Messages", "Shadows",
    "Simulator", "TestScheduling"], exclude: ["Reference"], resources: [.copy("Resources")]),
  .testTarget(name: "HashTrainingTests", dependencies: ["Base", "Campaigns", "DeepHash", "Dicom",
    "HashTraining", "ImageTestSupport", "Imaging", "Messages", "Similarity", "TestScheduling",
    "TrainingSteps"]),
  .testTarget(name: "CoordinatorTests", dependencies: ["Base", "Campaigns", "Coordinator",
    "Enrollment", "Federation", "ImageTestSupport", "LearningMessages", "LearningPolicy",
    "Messages", "Monitoring", "RPC", "Simulator", "TestScheduling", "TestSupport"]),
  .testTarget(name: "ParticipantTests", dependencies: ["Base", "Campaigns", "DaemonSupport",
    "Enrollment", "Federation", "ImageOwner", "ImageTestSupport", "LearningMessages",
    "LearningPolicy", "Messages", "Monitoring", "OwnerCore", "OwnerTraining", "Participant",
    "RPC", "Similarity", "SiteMessages", "TestScheduling", "TestSupport"]),
  .testTarget(name: "LearnToolTests", dependencies: ["Base", "Campaigns", "DeepHash",
    "HashTraining", "LearnTool", "ModelCommands", "Terminal", "TestScheduling", "TrainingSteps",
    argumentParser]))

/// The linker gives these calls to the simulated machines (docs/design/rpc.md#simulation).
let simulatedCalls = ["CCryptoBoringSSL_RAND_bytes", "access", "clock_gettime", "geteuid",
  "pthread_cond_wait", "realpath", "recv", "send", "stat", "sysconf", "write"] + ["accept", "close",
  "connect", "connect_result", "epoll_add", "epoll_create", "epoll_modify", "epoll_remove",
  "epoll_wait", "eventfd_create", "eventfd_drain", "eventfd_signal", "listen", "local_port",
  "peer_name", "random", "resolve", "shutdown_writing"].map { "sfm_\($0)" }

// Benchmarks, simulations and tools. No package contains them.
package.targets += layer(
  "Lab",
  .target(name: "CAllocationCount", cSettings: optimized),
  .target(name: "Benchmarks", dependencies: ["Base", "CKernels", "Cases", "Catalogue",
    "ClusterClient", "DeepHash", "DevCluster", "Dicom", "Enrollment", "Federation",
    "HashTraining", "ImageCipher", "ImagePipeline", "Imaging", "Keys", "MasterState", "Messages",
    "ModelCommands", "RPC", "SQLite", "SearchBench", "SegmentStore", "Shadows", "Similarity",
    "SiteClient", "SiteMessages", "Terminal", "TrainingSteps", argumentParser, histogram]),
  .target(name: "ModelStudies", dependencies: ["Base", "DeepHash", "HashTraining", "Imaging",
    "ModelCommands", "Similarity", "Terminal", "TrainingSteps", argumentParser],
    swiftSettings: cold),
  .target(name: "Simulator", dependencies: ["Base", "Consensus", "Federation", "Messages", "Raft",
    "SegmentStore"], swiftSettings: fast),
  .target(name: "CSimulation", cSettings: optimized),
  .executableTarget(name: "sfmedir-simulator", dependencies: ["Base", "CSQLite", "CSimulation",
    "CSystem", "Cases", "ClusterClient", "CommandLineTool", "DaemonSupport", "DeepHash", "Dicom",
    "DicomNetwork", "Enrollment", "Gateway", "HTTP", "ImageEncoder", "ImageOwner", "ImageUser",
    "Installation", "KeyControl", "MasterCloud", "MasterState", "Messages", "PictureReading", "RPC",
    "Similarity", "Simulator", "SiteMessages", "SlaveCloud", "Terminal", "Transport", "WebServer",
    argumentParser, logging], linkerSettings: [.unsafeFlags(simulatedCalls.flatMap {
    ["-Xlinker", "--wrap=\($0)"] })]),
  .executableTarget(name: "sfmedir-lab", dependencies: ["Base", "Benchmarks", "ModelStudies",
    "Simulator", argumentParser]),
  .executableTarget(name: "sfmedir-rpc-bench", dependencies: ["Base", "CAllocationCount",
    "Messages", "RPC", "SiteMessages", argumentParser, logging], swiftSettings: onLoops),
  .executableTarget(name: "wiregen", dependencies: ["CLearningWire", "CSiteWire", "CWire"]),
  .testTarget(name: "LabTests", dependencies: ["Base", "Benchmarks", "DeepHash", "HashTraining",
    "ModelCommands", "ModelStudies", "Terminal", "TestScheduling", "TestSupport", "TrainingSteps",
    argumentParser]),
  .testTarget(name: "RPCBenchTests", dependencies: ["Base", "RPC", "TestScheduling", "TestSupport",
    "sfmedir-rpc-bench"], resources: [.copy("Resources/allocations.json")]),
  .testTarget(name: "SimulatorTests", dependencies: ["Base", "Raft", "Simulator",
    "TestScheduling"]))

// Test doubles, and the rules of this repository.
package.targets += [
  .testTarget(name: "TidyTests", dependencies: ["TestScheduling"], path: "Tests/TidyTests",
    swiftSettings: fast),
  .target(name: "OwnerTestSupport", dependencies: ["Base", "Cases", "Dicom", "Enrollment",
    "ImageEncoder", "ImageOwner", "ImagePipeline", "ImageTestSupport", "Jobs", "Keys", "Messages",
    "OwnerCore", "RPC", "Similarity", "SiteClient", "SiteMessages", "SiteRules", "TestScheduling",
    "TestSupport"], path: "Tests/Support/OwnerTestSupport"),
  .target(name: "UserTestSupport", dependencies: ["Base", "Catalogue", "DaemonSupport", "Dicom",
    "Enrollment", "ImageEncoder", "ImagePipeline", "ImageTestSupport", "ImageUser", "Keys",
    "Messages", "RPC", "SentenceModel", "Similarity", "SiteClient", "SiteMessages",
    "TestScheduling", "TestSupport", "UserCore"], path: "Tests/Support/UserTestSupport"),
  .target(name: "TestSupport", dependencies: ["Base", "CWire", "Enrollment", "Messages", "RPC",
    "SiteMessages", "TestScheduling", logging], path: "Tests/Support/TestSupport"),
  .target(name: "TestScheduling", dependencies: ["Base"], path: "Tests/Support/TestScheduling"),
  .target(name: "RPCTesting", dependencies: ["Base", "RPC", logging],
    path: "Tests/Support/RPCTesting", swiftSettings: onLoops),
  .target(name: "ImageTestSupport", dependencies: ["Base", "Cases", "DeepHash", "Dicom",
    "Enrollment", "ImageEncoder", "ImagePipeline", "Imaging", "Keys", "MasterCloud",
    "MasterState", "Messages", "PictureReading", "RPC", "RPCTesting", "SegmentStore",
    "Similarity", "SiteMessages", "SitePolicy", "SiteRules", "SlaveCloud", "TestSupport",
    logging], path: "Tests/Support/ImageTestSupport"),
]

// Swift targets without settings get the common ones. C targets are named like CZlib.
for target in package.targets where target.swiftSettings == nil {
  let isC = target.name.hasPrefix("C") && target.name.dropFirst().first?.isUppercase == true
  if !isC { target.swiftSettings = house }
}

let archivePrograms = ["sfmedir"]
  + ["kce", "mcs", "scs", "mo", "mu", "pacs", "web", "reader", "detector"].map { "sfmedir-\($0)" }
/// The programs that a target of the tests starts.
let startedPrograms = [
  "ClusterTests": archivePrograms
    + ["learn", "coordinator", "participant", "trainer"].map { "sfmedir-\($0)" },
  "ImageTestSupport": ["sfmedir-reader"],
  "LabTests": ["sfmedir-simulator", "sfmedir-reader"],
  "MessagesTests": ["wiregen"],
]

// SFMEDIR_PART keeps only what the named parts or targets need, as in `demo,AuditTests`.
let parts = [
  "demo": archivePrograms,
  "rpc": ["InteropTests", "MessagesTests", "MonitoringTests", "RPCTests", "TransportTests",
    "wiregen"],
  "deephash": ["DeepHashTests", "HashTrainingTests", "ImagingTests", "SimilarityTests"],
  "masters": ["ConsensusTests", "EnrollmentTests", "KeyControlTests", "MasterCloudTests",
    "MessagesTests", "SlaveCloudTests", "sfmedir-kce", "sfmedir-mcs"],
  "pictures": ["DicomTests", "ImagingTests"],
  "raft": ["RaftTests"],
  "simulator": ["ConsensusTests", "RaftTests", "SegmentStoreTests", "SimulatorTests"],
]
if let names = Context.environment["SFMEDIR_PART"], !names.isEmpty {
  var pending = names.split(separator: ",").map(String.init).flatMap { parts[$0] ?? [$0] }
  var needed: Set<String> = []
  while let name = pending.popLast() {
    guard needed.insert(name).inserted else { continue }
    pending += startedPrograms[name] ?? []
    let dependencies = package.targets.first { $0.name == name }?.dependencies ?? []
    for case .byNameItem(let name, _) in dependencies { pending.append(name) }
  }
  package.targets.removeAll { !needed.contains($0.name) }
}

// FUZZ adds the program for `make check WHAT=fuzz`. libFuzzer brings its main function. The
// program uses files of the tests, so the test targets must go.
if Context.environment["FUZZ"] != nil {
  let pictures = ["PictureFuzz", "JpegFixtures", "TestDicom", "TestFrame", "TestNifti", "TestPng",
    "TestTiff"].map { "ImagingTests/\($0)" }
  let files = (pictures + ["DicomTests/DicomFuzz", "DicomTests/Samples",
    "DicomNetworkTests/NetworkFuzz"]).map { "Pictures/\($0).swift" }
  // With their own dependencies, these are all modules that those files import.
  let parsers: [Target.Dependency] = ["Buckets", "CZlib", "Campaigns", "ClusterClient",
    "DicomNetwork", "Federation", "ImagePipeline", "KeyControl", "SegmentStore", "WebServer",
    "Words"]
  package.targets.removeAll { $0.isTest || $0.path?.hasPrefix("Tests/") == true }
  package.products.append(.executable(name: "Fuzz", targets: ["Fuzz"]))
  package.targets.append(
    .executableTarget(
      name: "Fuzz", dependencies: ["Base", "CWire", "LearningMessages", "Messages", "RPC",
        "SiteMessages", "Transport", logging] + parsers, path: "Tests",
      exclude: ["Fuzz/README.md", "Fuzz/Seeds", "Fuzz/make_seeds.py"],
      sources: ["Fuzz", "Net/RPCTests/Fuzzing", "CLI/FormatTests/FormatFuzz.swift",
        "CLI/FormatTests/FormatFuzz+Daemons.swift"] + files,
      swiftSettings: house + [.unsafeFlags(["-parse-as-library"])],
      linkerSettings: [.unsafeFlags(["-Xlinker", "--export-dynamic-symbol=__assert_fail"])]))
}
