import Base
import Enrollment
import Foundation
import Imaging
import Keys
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// Masters and slaves are curious: the data on their disks must not reveal anything.
@Suite(.calls) struct DiskHygieneTests {
  @Test func mastersAndSlavesStoreNoPlaintext() async throws {
    try await TestCluster.run(slaves: 5) { cluster in
      let ids = try await cluster.upload(cluster.phantoms(10, seed: 21, side: 256))
      #expect(ids.count == 10)
      // A search also writes data.
      let query = try #require(ids.keys.first)
      #expect(try await cluster.run(["query", query, "-k", "5"]).status == 0)
      // Stop the cluster, so that all data is on disk and does not change.
      try await cluster.down()
      try check(cluster, ids)
    }
  }

  @Test func anErasedPatientAndAnErasedSliceLeaveNoByteInAnyFile() async throws {
    try await TestCluster.destroyingAtOnce { cluster in
      let admin = cluster.admin
      try await cluster.uploadSeries(1)
      var kept = try await cluster.uploadSeries(2, slices: 4)
      let id = kept.remove(at: kept.startIndex).value
      let shadows = try await Thief(of: cluster.state("mcs-1"), in: cluster).shadows()
      var needles = shadows.flatMap {
        [Array($0.prefix(32)), Array($0[($0.count / 2)...].prefix(32)), $0.suffix(32)]
      }
      for record in try await Thief(of: cluster.state("mo-1"), in: cluster).records() {
        needles += [record.sealedSummary, record.pictures[0].sealedDescriptor]
        needles += record.rows.filter { record.fileCount == 2 || $0.kind == .object }.map(\.sealed)
        needles += record.files.filter { !kept.values.contains($0.fileID.hex) }.map(\.salt)
      }
      func found() throws -> Int {
        try needles.count(where: Haystack(folder: cluster.directory.path("dev")).contains)
      }
      #expect(try found() == needles.count && shadows.count == 6)
      let before = Runtime.clock.wallMilliseconds()

      let receipt = cluster.directory.path("receipt")
      try await admin.lines("rm", "--erase", id, "--patient", "ID-1", "--receipt", receipt)
      let text = try cluster.directory.text("receipt")
      #expect([id, "3 files", "witness-1", "mo-1", "mu-1"].allSatisfy { text.contains($0) })
      try await runOpenSSL([
        "pkeyutl", "-verify", "-rawin", "-digest", "sha256", "-certin", "-inkey", receipt + ".pem",
        "-sigfile", receipt + ".sig", "-in", receipt,
      ])
      try await cluster.waitForErasures("finished")
      #expect(try found() == 0)
      let alarms = try await admin.lines("audit", "--alarms").compactMap { line in
        line["action"]?.text.map {
          "\(line["node"]?.text?.split(separator: "/").last ?? ""): \($0)"
        }
      }
      #expect(alarms.sorted() == ["mcs-1: erased", "mcs-2: erased"])
      #expect(try await admin.status("rm", "--undo", id) == 66)
      #expect(try await cluster.identical(kept) == 3)
      // The journal is sealed, so only its reader can show that it has forgotten the files.
      let past = try await cluster.readArchive(
        "restore",
        [
          "--files", cluster.directory.path("past"), "--before", "\(before)", "--undo-erasure",
          "all",
        ])
      #expect(past.status != 0 && !past.problems.contains { $0["series_id"] != nil }, past.comment)
      let present = try await cluster.readArchive("check")
      #expect(present.status == 0 && present.summary["files"]?.number == 3, present.comment)
    }
  }

  private func check(_ cluster: TestCluster, _ ids: [String: String]) throws {
    let masters = try ["mcs-1", "mcs-2"].map { try Haystack(folder: cluster.state($0)) }
    let master = masters[0]
    let witness = try Haystack(folder: cluster.state("witness-1"))
    let slaves = try (1...5).map { try Haystack(folder: cluster.state("scs-\($0)")) }
    #expect(masters.allSatisfy { $0.byteCount > 10_000 } && witness.byteCount > 10_000)
    #expect(slaves.allSatisfy { $0.byteCount > 10_000 })
    let curious = masters + [witness] + slaves

    // Make sure that the search works: it finds a file id, which the master may know.
    let anyID = try #require(ids.values.first.flatMap { [UInt8](hex: $0) })
    #expect(master.contains(anyID))

    for path in ids.keys {
      let file = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
      let image = try ImageDecoder.decode(file).image
      for needle in Self.runs(of: file) + Self.runs(ofSamples: image) {
        for haystack in curious { #expect(!haystack.contains(needle), "a run of \(path)") }
      }
      let name = URL(fileURLWithPath: path).lastPathComponent
      for haystack in curious { #expect(!haystack.contains(Array(name.utf8))) }
    }
    for text in Self.dicomTexts(in: ids.keys.filter { $0.hasSuffix(".dcm") }) {
      for haystack in curious { #expect(!haystack.contains(text), "a DICOM attribute") }
    }
    let store = try KeyControlConfiguration(
      path: cluster.directory.path("dev/config/kce-1.toml")
    ).openStore()
    try Self.checkKeys(store, cluster, curious)
    try Self.checkCodes(store, cluster, Array(ids.keys), curious)
  }

  /// Pieces of 24 bytes that are varied enough not to occur by chance, unlike a black border.
  private static func runs(of bytes: [UInt8]) -> [[UInt8]] {
    stride(from: 0, to: bytes.count - 24, by: max(24, bytes.count / 40)).compactMap { start in
      let run = Array(bytes[start..<start + 24])
      return Set(run).count >= 12 ? run : nil
    }
  }

  /// The pixels as rows of 8-bit and of little-endian 16-bit values.
  private static func runs(ofSamples image: GrayImage) -> [[UInt8]] {
    let wide = image.samples.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
    let narrow = image.samples.map { UInt8(truncatingIfNeeded: $0 >> (image.bitsPerSample - 8)) }
    return runs(of: wide) + runs(of: narrow)
  }

  /// The text values of DICOM attributes: names, identifiers, UIDs.
  private static func dicomTexts(in paths: [String]) -> Set<[UInt8]> {
    let letters = Set("^.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
    var texts: Set<[UInt8]> = []
    for path in paths {
      guard let data = try? Data(contentsOf: URL(fileURLWithPath: path)) else { continue }
      for text in data.prefix(4096).split(whereSeparator: { !letters.contains($0) })
      where text.count >= 10 { texts.insert(Array(text)) }
    }
    return texts
  }

  /// No master or slave stores keys of other roles. A master keeps K_rEK in memory only.
  private static func checkKeys(
    _ store: KeyStore, _ cluster: TestCluster, _ curious: [Haystack]
  ) throws {
    let secrets = store.contents.secrets
    #expect(secrets.count == 7)
    for key in secrets.values {
      key.withBytes { bytes in
        for haystack in curious {
          #expect(!haystack.contains(bytes))
          #expect(!haystack.contains(Array(bytes.hex.utf8)))
        }
      }
    }
    // No node stores another node's private key.
    var privateKeys = 0
    for node in ["mo-1", "mu-1"] {
      let path = cluster.state(node) + "/identity/key.pem"
      let pem = try String(contentsOfFile: path, encoding: .utf8)
      privateKeys += 1
      let body = pem.split(separator: "\n").dropFirst().first.map { Array($0.utf8) } ?? []
      #expect(body.count > 20)
      for haystack in curious { #expect(!haystack.contains(body)) }
    }
    #expect(privateKeys == 2)
  }

  /// Two bytes occur anywhere by chance, so search for the complete encoded fields.
  private static func checkCodes(
    _ store: KeyStore, _ cluster: TestCluster, _ paths: [String], _ curious: [Haystack]
  ) throws {
    let plain = try PlainCodes(paths: paths, modelPath: TestCluster.modelPath)
    let version = UInt32(1)
    let key = try #require(store.contents.secrets[KeyID(.index, 1)])
    // A blurred picture can be computed from a descriptor, so the user's index must encrypt them
    // too.
    let user = try Haystack(folder: cluster.state("mu-1"))
    #expect(user.byteCount > 10 * 113)
    for descriptor in plain.descriptors {
      for haystack in curious + [user] { #expect(!haystack.contains(descriptor), "a descriptor") }
    }
    var encodings = 0
    for code in plain.codes {
      // The protobuf encoding: first the bits, then the code.
      var field: [UInt8] = [0x18, UInt8(plain.bits), 0x21]
      withUnsafeBytes(of: code.littleEndian) { field.append(contentsOf: $0) }
      var masked: [UInt8] = [0x18, UInt8(plain.bits), 0x21]
      let value = plain.mask(code, key: key, version: version)
      withUnsafeBytes(of: value.littleEndian) { masked.append(contentsOf: $0) }
      if masked != field, curious.contains(where: { $0.contains(masked) }) { encodings += 1 }
      guard !plain.codes.contains(where: { plain.mask($0, key: key, version: version) == code })
      else { continue }
      for haystack in curious { #expect(!haystack.contains(field), "a plain code") }
    }
    // The search works: it found masked codes in this encoding.
    #expect(encodings > 0)
  }
}

/// The contents of all files below a folder.
struct Haystack {
  private let contents: [Data]

  init(folder: String) throws {
    var contents: [Data] = []
    let files = FileManager.default.enumerator(atPath: folder)
    while let name = files?.nextObject() as? String {
      var isFolder: ObjCBool = false
      let path = folder + "/" + name
      guard FileManager.default.fileExists(atPath: path, isDirectory: &isFolder),
        !isFolder.boolValue
      else { continue }
      // A running daemon may remove a temporary file.
      if let data = FileManager.default.contents(atPath: path) { contents.append(data) }
    }
    self.contents = contents
  }

  var byteCount: Int { contents.reduce(0) { $0 + $1.count } }

  /// How many of the needles occur, in one pass. Each has at least three bytes.
  func count(of needles: [[UInt8]]) -> Int {
    let byEnd = Dictionary(grouping: needles) { $0.suffix(3).reduce(0) { $0 << 8 | Int($1) } }
    let isEnd = UnsafeMutablePointer<Bool>.allocate(capacity: 1 << 24)
    defer { isEnd.deallocate() }
    isEnd.initialize(repeating: false, count: 1 << 24)
    for end in byEnd.keys { isEnd[end] = true }
    var found: Set<[UInt8]> = []
    for data in contents {
      data.withUnsafeBytes { bytes in
        guard let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return }
        let size = bytes.count
        var read = 0
        var end = 0
        while read < size {
          end = (end &* 256 &+ Int(start[read])) & 0xFF_FFFF
          read += 1
          guard isEnd[end] else { continue }
          for needle in byEnd[end] ?? []
          where bytes[..<read].suffix(needle.count).elementsEqual(needle) { found.insert(needle) }
        }
      }
    }
    return found.count
  }

  func contains(_ needle: [UInt8]) -> Bool {
    precondition(!needle.isEmpty, "an empty needle matches everything")
    // `Data.range(of:)` takes many times as long.
    return contents.contains { data in
      data.withUnsafeBytes { memmem($0.baseAddress, $0.count, needle, needle.count) != nil }
    }
  }
}

/// Glibc's function, which Swift does not import.
private let memmem = unsafeBitCast(
  dlsym(dlopen(nil, RTLD_LAZY), "memmem"),
  to: (@convention(c) (UnsafeRawPointer?, Int, UnsafeRawPointer?, Int) -> UnsafeRawPointer?).self)
