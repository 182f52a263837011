import Base
import Glibc
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import PictureReading

@Suite(.calls, .serialized) struct UnpackerTests {
  private struct Found {
    var files: [String: [UInt8]] = [:]
    var failures: [String: String] = [:]
    var onMedium: Set<String> = []
  }

  private let folder: TemporaryDirectory
  private var unpacker: Unpacker
  /// Several pieces that no compression shrinks.
  private let large: [UInt8]

  init() throws {
    folder = try TemporaryDirectory("unpack")
    unpacker = Unpacker(spoolFolder: folder.path, wholeFileBytes: 100_000)
    unpacker.program = readerProgram
    var random = SplitMix64(seed: 1)
    large = (0..<300_001).map { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  private func unpack(_ bytes: [UInt8], named name: String = "upload") async throws -> Found {
    var found = Found()
    let rest = Array(bytes.dropFirst(10))
    try await unpacker.unpack(
      name: name, start: Array(bytes.prefix(10)), rest: BulkReader(count: rest.count) { rest }
    ) { entry in
      if entry.isOnMedium { found.onMedium.insert(entry.path) }
      switch entry.content {
      case .success(let reader): found.files[entry.path] = try await reader.next(.max)
      case .failure(let error): found.failures[entry.path] = error.message
      }
    }
    return found
  }

  /// Why the archive yields no entry at all.
  private func refusal(of bytes: some Sequence<UInt8>) async -> Reason? {
    await rpcError {
      try await unpacker.unpack(name: "a", start: Array(bytes), rest: BulkReader(count: 0) { nil })
      {
        Issue.record("\($0.path) was unpacked")
      }
    }?.reason
  }

  private func flipped(_ bytes: [UInt8]) -> [UInt8] {
    var bytes = bytes
    bytes[bytes.count / 2] ^= 1
    return bytes
  }

  @Test(arguments: [
    ("zip", nil, ""), ("zip", nil, "zip64"), ("pax", nil, ""), ("gnutar", "gzip", ""),
    ("ustar", "zstd", ""), ("iso9660", nil, ""), ("iso9660", nil, "!rockridge"), ("7zip", nil, ""),
  ])
  func eachFormatYieldsItsFiles(format: String, filter: String?, options: String) async throws {
    let files = ["cd/a/1.dcm": large, "cd/empty": [], "cd2/b.png": [2], "cd/dicomdir": [3]]
    let hidden: [TestArchive.Entry] = [.file("__MACOSX/cd/._1.dcm"), .file("cd/.git/config")]
    let entries = files.sorted { $0.key < $1.key }.map(TestArchive.Entry.file) + hidden
    let found = try await unpack(
      TestArchive.make(format, entries, filter: filter, options: options))
    #expect(found.files == files && found.failures.isEmpty)
    #expect(found.onMedium == ["cd/a/1.dcm", "cd/empty", "cd/dicomdir"])
  }

  @Test(arguments: [("gzip", "gz"), ("bzip2", "bz2"), ("xz", "xz"), ("zstd", "zst")])
  func compressedFilesAreCheckedAloneAndInArchives(filter: String, ending: String) async throws {
    let file = try TestArchive.compressed(large, with: filter)
    #expect(
      try await unpack(file + file, named: "in/x.dcm.\(ending)").files == ["x.dcm": large + large])
    #expect(await refusal(of: file.dropLast()) == .unreadableArchive)
    #expect(await refusal(of: file + file.dropFirst()) == .unreadableArchive)
    // libarchive writes Zstandard without a checksum.
    if filter != "zstd" { #expect(await refusal(of: flipped(file)) == .unreadableArchive) }
    let found = try await unpack(
      TestArchive.make("zip", [.file("cut", file.dropLast(99)), .file("a/x.\(ending)", file)]))
    #expect(found.files == ["a/x": large] && Array(found.failures.keys) == ["cut"])
  }

  @Test func compressedVolumesAndInnerArchivesStayAsTheyAre() async throws {
    var header = [UInt8](repeating: 0, count: 600)
    header[0..<2] = [0x5C, 1]
    header[344..<347] = ArraySlice("n+1".utf8)
    let files = try [
      "v.nii.gz": TestArchive.compressed(header), "in.zip": TestArchive.make("zip", [.file("a")]),
    ]
    #expect(
      try await unpack(TestArchive.make("ustar", files.map(TestArchive.Entry.file))).files == files)
  }

  @Test func aZipFileMayDeclareItsNamesAsUTF8() async throws {
    var zip = try TestArchive.make("zip", [.file("Müller")])
    zip[7] |= 8
    #expect(try await unpack(zip).files == ["Müller": [1]])
  }

  @Test func aBadPathCostsOnlyItsEntry() async throws {
    let bad = ["../a", "/etc/b", "c/../../d", "..\\e", String(repeating: "f/", count: 70) + "g"]
    let found = try await unpack(
      TestArchive.make("gnutar", (bad + ["./h//i", "j\u{1B}[2J"]).map { .file($0) }))
    #expect(found.files.keys.sorted() == ["h/i", "j?[2J"])
    #expect(found.failures.keys.sorted() == ["../a", "../e", "/etc/b", "c/../../d", "g"])
  }

  @Test func linksYieldEachFileOnceOrFail() async throws {
    let entries: [TestArchive.Entry] = [
      .link("a/early", to: "file"), .file("a/file"), .hardLink("b/hard", to: "a/file"),
      .link("chain", to: "a/early"), .link("folder", to: "a"), .file(".store/1", [7]),
      .link("a/one", to: "../.store/1"), .link("a/two", to: "../.store/1"),
      .link("gone", to: "nothing"), .link("loop", to: "loop"), .link("out", to: "/etc/passwd"),
    ]
    let found = try await unpack(TestArchive.make("gnutar", entries))
    #expect(found.files == ["a/file": [1], "a/one": [7]])
    #expect(found.failures.keys.sorted() == ["gone", "loop", "out"])
  }

  @Test(arguments: ["compression=store", "compression=deflate"])
  func aDamagedEntryYieldsNoBytes(options: String) async throws {
    let zip = try TestArchive.make("zip", [.file("a", large), .file("b")], options: options)
    let found = try await unpack(flipped(zip))
    #expect(found.files == ["b": [1]] && found.failures["a"]?.contains("damaged") == true)
  }

  @Test(arguments: ["encryption=zipcrypt", "encryption=aes256"])
  func anEncryptedEntryFails(options: String) async throws {
    let found = try await unpack(TestArchive.make("zip", [.file("a", large)], options: options))
    #expect(found.files.isEmpty && found.failures["a"]?.contains("encrypted") == true)
  }

  @Test(arguments: ["zip", "ustar", "7zip", "iso9660"])
  func anArchiveThatIsCutOffYieldsNothing(format: String) async throws {
    let archive = try TestArchive.make(format, [.file("a"), .file("b", large)])
    // A tar file has its second header at 1024.
    for count in [0, 4, 1024, 200_000] {
      #expect(await refusal(of: archive.prefix(count)) == .unreadableArchive, "\(count)")
    }
  }

  @Test mutating func bombsYieldNothing() async throws {
    let zeros = [UInt8](repeating: 0, count: 1 << 20)
    let file = try TestArchive.compressed(zeros)
    unpacker.limits.freeBytes = 1 << 20
    unpacker.limits.entries = 3
    unpacker.limits.pathBytes = 10
    #expect(try await unpack(file).files.count == 1)
    #expect(await refusal(of: file + file) == .archiveTooLarge)
    let bombs: [[TestArchive.Entry]] = [
      [.file("a", zeros), .file("b", zeros)], [.file("a.gz", file), .file("b.gz", file)],
      [.file("a"), .file("b"), .file("c"), .file("d")], [.file("a long name")],
    ]
    for bomb in bombs {
      #expect(await refusal(of: try TestArchive.make("zip", bomb)) == .archiveTooLarge)
    }
    unpacker.limits.totalBytes = 100_000
    for bytes in [file, large] { #expect(await refusal(of: bytes) == .archiveTooLarge) }
  }

  @Test(arguments: [
    ("abort()", Reason.unreadableArchive), ("raise(SIGKILL)", .readerLost),
    ("for (;;);", .archiveTooLarge),
    // Too much content at once, a read beyond the end, and entries without end.
    (#"write(1, "\0\0\0\2\177\0\0\0\10\2", 10)"#, .unreadableArchive),
    (#"write(1, "\0\0\0\6\0\0\0\0\10\1\20\377\377\177", 14)"#, .unreadableArchive),
    (#"for (;;) write(1, "\0\0\0\2\0\0\0\0\10\3", 10)"#, .archiveTooLarge),
  ])
  mutating func aReaderThatIsTakenOverCostsOnlyItsArchive(attack: String, reason: Reason)
    async throws
  {
    let reader = try await TakenOverReader(attack, readers: 1)
    unpacker.program = reader.folder.path("reader")
    unpacker.limits.seconds = 1
    unpacker.limits.entries = 100
    let zip = try TestArchive.make("zip", [.file("a")])
    #expect(await refusal(of: zip) == reason)
    #expect(reader.states.isEmpty)
    #expect(try await unpack(zip).files == ["a": [1]])
  }

  @Test mutating func aReaderServesManyGzipFilesButNothingAfterAnArchive() async throws {
    let reader = try await TakenOverReader("", readers: 0)
    unpacker.program = reader.folder.path("reader")
    let file = try TestArchive.compressed([1])
    for _ in 0..<3 { _ = try await unpack(file) }
    try #require(reader.pids.count == 1)
    kill(reader.pids[0], SIGKILL)
    #expect(try await unpack(file).files == ["upload": [1]])
    let tar = try TestArchive.make("ustar", [.file("a")], filter: "gzip")
    for _ in 0..<3 { _ = try await unpack(tar) }
    #expect(reader.pids.count == 4)
  }

  @Test func theDiskGetsNeitherNamesNorPlainBytes() async throws {
    let scratch = Scratch(folder: folder.path, memoryBytes: 0)
    let written = try await blocking { [large, folder] in
      try scratch.append(large)
      #expect(try Runtime.disk.listDirectory(folder.path).isEmpty)
      let open = try Runtime.disk.listDirectory("/proc/self/fd").map { "/proc/self/fd/\($0)" }
      let path = open.first { path in
        var target = [UInt8](repeating: 0, count: 4096)
        let count = readlink(path, &target, target.count)
        return target.prefix(max(0, count)).contains("/\(folder.path.lastPathPart)/".utf8)
      }
      return try FileReader(#require(path)).next(1 << 20)
    }
    #expect(written.count > 200_000 && written.firstRange(of: large.prefix(16)) == nil)
    #expect(try await scratch.reader(of: 5..<large.count).next(.max) == Array(large[5...]))
  }
}
