import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import Terminal

@Suite(.computes) struct SafeNameTests {
  @Test(arguments: [
    ("scan.png", "scan.png"), ("../../etc/passwd", "passwd"), ("..", "file"), ("", "file"),
    ("/", "file"), (".hidden", "hidden"), ("-rf", "rf"), ("a b\u{1B}é.dcm", "a_b__.dcm"),
    ("C:\\Users\\x.dcm", "x.dcm"), ("....", "file"), ("name.", "name"), ("a\0b", "a_b"),
    ("con:1", "con_1"),
  ]) func unsafeNamesBecomeSafe(_ text: String, _ safe: String) {
    #expect(SafeName.component(text) == safe)
  }

  @Test func longNamesKeepTheirExtension() {
    let name = SafeName.component(String(repeating: "x", count: 300) + ".dcm")
    #expect(name.utf8.count == SafeName.maximumBytes)
    #expect(name.hasSuffix("x.dcm"))
    #expect(SafeName.component(String(repeating: "y", count: 300)).count == SafeName.maximumBytes)
  }

  @Test func randomNamesAreSafe() {
    let seed = UInt64.random(in: .min ... .max)
    var state = seed
    for _ in 0..<2000 {
      var text = ""
      for _ in 0..<Int(state % 20) {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        text.unicodeScalars.append(Unicode.Scalar(UInt32(state >> 40) % 0x250) ?? "?")
      }
      state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
      let name = SafeName.component(text)
      let allowed = name.utf8.allSatisfy { byte in
        byte < 0x80 && byte > 0x20 && !"/\\\"'`$&|;<>*?!(){}[]#~%".utf8.contains(byte)
      }
      #expect(allowed && !name.isEmpty && name.first != "." && name.first != "-", "seed \(seed)")
    }
  }

  @Test func resultsSortByRank() {
    #expect(
      SafeName.result(
        rank: 3, measure: "d", 12, fileID: "0123456789abcdef", fileName: "../a.png")
        == "03-d012-0123456789ab-a.png")
  }
}

@Suite(.computes) struct FilesTests {
  private let folder: TemporaryDirectory

  init() throws { folder = try TemporaryDirectory() }

  @Test func abandonedFilesAreRemoved() throws {
    do {
      let file = try AtomicFile("\(folder.path)/a")
      try file.write([1, 2, 3])
    }
    #expect(try Runtime.disk.names(in: folder.path).isEmpty)
  }

  @Test func filesAreReplacedOnlyOnRequest() throws {
    try folder.write("a", text: "old")
    #expect(throws: DiskError.exists(path: "\(folder.path)/a")) {
      try Runtime.disk.write([1], to: "\(folder.path)/a", replacing: false)
    }
    #expect(try folder.text("a") == "old")
    #expect(try Runtime.disk.names(in: folder.path) == ["a"])
    try Runtime.disk.write(Array("new".utf8), to: "\(folder.path)/a")
    #expect(try folder.text("a") == "new")
  }

  @Test func filesHaveADigestAndALimit() throws {
    try folder.write("a", text: "abc")
    let (digest, size) = try Runtime.disk.digest(of: "\(folder.path)/a")
    #expect(size == 3)
    #expect(digest.hex == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
    #expect(throws: DiskError.tooLarge(path: "\(folder.path)/a", maximumBytes: 2)) {
      try Runtime.disk.read("\(folder.path)/a", maximumBytes: 2)
    }
    #expect(throws: DiskError.notAFile(path: folder.path)) {
      try Runtime.disk.digest(of: folder.path)
    }
    #expect(throws: DiskError.missing(path: "\(folder.path)/b")) {
      try Runtime.disk.digest(of: "\(folder.path)/b")
    }
  }

  /// The beginning of a DICOM file with this media storage SOP class.
  private func dicom(storing uid: String) -> [UInt8] {
    var value = Array(uid.utf8)
    if value.count % 2 == 1 { value.append(0) }
    let head: [UInt8] = [0x02, 0x00, 0x02, 0x00, 0x55, 0x49, UInt8(value.count), 0]
    let length = UInt8(head.count + value.count)
    let group: [UInt8] = [0x02, 0x00, 0x00, 0x00, 0x55, 0x4C, 4, 0, length, 0, 0, 0]
    return [UInt8](repeating: 0, count: 128) + Array("DICM".utf8) + group + head + value
  }

  @Test func dicomdirIsNotAnImage() throws {
    let path = "\(folder.path)/DICOMDIR"
    try Runtime.disk.write(dicom(storing: "1.2.840.10008.1.3.10"), to: path)
    #expect(try UploadItem(path: path, sizeBytes: 1).verdict() != .store)
    try Runtime.disk.write(dicom(storing: "1.2.840.10008.5.1.4.1.1.4"), to: path)
    #expect(try UploadItem(path: path, sizeBytes: 1).verdict() == .store)
  }

  @Test func pipesDoNotBlock() throws {
    #expect(mkfifo("\(folder.path)/pipe", 0o600) == 0)
    #expect(throws: DiskError.self) { try Runtime.disk.digest(of: "\(folder.path)/pipe") }
  }

  @Test func linksAreRemovedAndNotFollowed() throws {
    let outside = try TemporaryDirectory()
    try outside.write("keep", text: "keep")
    try folder.write("deep/er/file", text: "x")
    #expect(symlink(outside.path, "\(folder.path)/deep/link") == 0)
    try Runtime.disk.removeTree("\(folder.path)/deep")
    #expect(try Runtime.disk.names(in: folder.path).isEmpty)
    #expect(try outside.text("keep") == "keep")
    try Runtime.disk.removeTree("\(folder.path)/nothing-there")
  }

  @Test(arguments: [
    ("/a/b/c", "/a/b"), ("/a", "/"), ("/", "/"), ("c", "."), ("a/b/", "a"), ("./a", "."),
  ]) func parentFolders(_ path: String, _ parent: String) {
    #expect(path.parentFolder == parent)
  }

  @Test func pathsOfMissingFilesBecomeAbsolute() throws {
    let real = folder.path.absolutePath
    try Runtime.disk.createDirectories("\(folder.path)/a", mode: 0o755)
    #expect("\(folder.path)/./a/../b".absolutePath == "\(real)/b")
    #expect("\(folder.path)/new/deeper/".absolutePath == "\(real)/new/deeper")
    #expect("./nothing-here".absolutePath == ".".absolutePath + "/nothing-here")
    #expect("/nothing-here".absolutePath == "/nothing-here")
  }

  @Test func filesInFoldersAreSortedAndUnique() throws {
    for name in ["b.png", "a.png", ".hidden", "sub/c.png", "sub/.git/d"] {
      try folder.write(name, text: name)
    }
    #expect(symlink("\(folder.path)/sub", "\(folder.path)/loop") == 0)
    #expect(symlink("\(folder.path)/a.png", "\(folder.path)/link.png") == 0)
    var flat = FileCollector(recursive: false)
    flat.add(folder.path)
    // The link leads to a file that is already in the list.
    #expect(flat.items.map { $0.path.lastPathPart } == ["a.png", "b.png"])
    #expect(flat.skipped.map(\.reason) == [.hidden, .folder, .folder])
    #expect(flat.items[0].sizeBytes == 5)
    var deep = FileCollector(recursive: true)
    deep.add(folder.path)
    deep.add("\(folder.path)/a.png")
    deep.add("\(folder.path)/missing.png")
    #expect(deep.items.map { $0.path.lastPathPart } == ["a.png", "b.png", "c.png"])
    #expect(deep.failures.map(\.code) == [ENOENT])
  }

  /// Study folders on a network share are often links.
  @Test func linkedFoldersAreFollowed() throws {
    let share = try TemporaryDirectory()
    try share.write("2026/slice.png", text: "1")
    #expect(symlink(share.path, "\(share.path)/2026/circle") == 0)
    let study = try TemporaryDirectory()
    #expect(symlink("\(share.path)/2026", "\(study.path)/2026") == 0)
    #expect(symlink("\(share.path)/unmounted", "\(study.path)/gone") == 0)
    #expect(mkfifo("\(study.path)/pipe", 0o600) == 0)
    var collector = FileCollector(recursive: true)
    collector.add(study.path)
    #expect(collector.items.map { $0.path.lastPathPart } == ["slice.png"])
    #expect(collector.failures.map(\.path) == ["\(study.path)/gone"])
    #expect(collector.skipped.map(\.reason) == [.notAFile])
  }

  /// macOS writes "ü" as two scalars, Linux as one. A share may contain both names.
  @Test func canonicallyEqualNamesAreDifferentFiles() throws {
    for name in ["M\u{FC}ller", "Mu\u{308}ller"] {
      try folder.write("\(name)/slice.png", text: "1")
      try folder.write("\(name).png", text: "2")
    }
    var collector = FileCollector(recursive: true)
    collector.add(folder.path)
    #expect(collector.items.count == 4)
  }

  /// Old shares may contain folder names in Latin-1, which are reachable through links.
  @Test func namesInOtherEncodingsAreDistinguished() throws {
    let share = try TemporaryDirectory()
    let study = try TemporaryDirectory()
    let letters: [UInt8] = [0xFC, 0xF6]
    let folders: [[CChar]] = letters.map { letter in
      Array("\(share.path)/M".utf8CString.dropLast()) + [CChar(bitPattern: letter), 0]
    }
    for (number, folder) in folders.enumerated() {
      #expect(mkdir(folder, 0o700) == 0)
      #expect(symlink(folder, "\(study.path)/\(number)") == 0)
      try study.write("\(number)/slice.png", text: "1")
    }
    var collector = FileCollector(recursive: true)
    collector.add(study.path)
    #expect(collector.items.count == 2)
    for (number, folder) in folders.enumerated() {
      #expect(unlink("\(study.path)/\(number)/slice.png") == 0)
      #expect(rmdir(folder) == 0)
    }
  }

  @Test func aFileWhoseNameIsNotUTF8IsCollectedAndRead() throws {
    let name: [CChar] =
      Array("\(folder.path)/M".utf8CString.dropLast()) + [CChar(bitPattern: 0xFC), 0]
    #expect(rename(try folder.write("a", text: "1"), name) == 0)
    defer { unlink(name) }
    var collector = FileCollector(recursive: true)
    collector.add(folder.path)
    let item = try #require(collector.items.first)
    #expect(collector.failures.isEmpty && item.path.systemPath == name)
    #expect(try Runtime.disk.read(item.path, maximumBytes: 9) == Array("1".utf8))
  }

  @Test func errorsWhileListingAFolderAreReported() throws {
    try folder.write("a", text: "1")
    let opened: OpaquePointer? = opendir(folder.path)
    let stream = try #require(opened)
    defer { closedir(stream) }
    // From now on, the stream reads from something that is not a folder.
    let other = open("/dev/null", O_RDONLY)
    #expect(dup2(other, dirfd(stream)) >= 0)
    close(other)
    #expect(throws: DiskError(.listDirectory, folder.path, code: ENOTDIR)) {
      try SystemDisk.names(in: folder.path, from: stream)
    }
  }

  @Test func slashesWithACombiningMarkAreSeparators() {
    #expect("./\u{FE0F}photo.png".lastPathPart == "\u{FE0F}photo.png")
    #expect("/a/\u{301}b".parentFolder == "/a")
    #expect(".\u{301}hidden".isHiddenName)
  }

  /// The temporary file has a short name of its own.
  @Test func fileNamesMayHaveTheMaximumLength() throws {
    let path = "\(folder.path)/" + String(repeating: "n", count: 255)
    try Runtime.disk.write([1], to: path, replacing: false)
    #expect(throws: DiskError.exists(path: path)) {
      try Runtime.disk.write([2], to: path, replacing: false)
    }
    #expect(try Runtime.disk.read(path, maximumBytes: 9) == [1])
    #expect(try Runtime.disk.names(in: folder.path).count == 1)
  }
}
