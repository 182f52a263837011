import Base
import Glibc
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct FileReaderTests {
  @Test func filesAreReadUpToTheLimit() throws {
    let folder = try TemporaryDirectory()
    let bytes = (0..<300_000).map { UInt8(truncatingIfNeeded: $0 &* 31) }
    let path = try folder.write("file", bytes)
    #expect(try Runtime.disk.read(path, maximumBytes: bytes.count) == bytes)
    #expect(throws: DiskError.tooLarge(path: path, maximumBytes: bytes.count - 1)) {
      try Runtime.disk.read(path, maximumBytes: bytes.count - 1)
    }
    let empty = try folder.write("empty", [])
    #expect(try Runtime.disk.read(empty, maximumBytes: 0) == [])
    #expect(symlink(path, folder.path("link")) == 0)
    #expect(try Runtime.disk.read(folder.path("link"), maximumBytes: 1 << 20) == bytes)
  }

  @Test func pipesFoldersAndDevicesAreRefused() throws {
    let folder = try TemporaryDirectory()
    let pipe = folder.path("pipe")
    #expect(mkfifo(pipe, 0o600) == 0)
    for path in [pipe, folder.path, "/dev/zero"] {
      #expect(throws: DiskError.notAFile(path: path)) {
        try Runtime.disk.read(path, maximumBytes: 1 << 20)
      }
    }
    let missing = DiskError.missing(path: folder.path("none"))
    #expect(throws: missing) {
      try Runtime.disk.read(folder.path("none"), maximumBytes: 1)
    }
    #expect(missing.description.hasSuffix("/none does not exist") && missing.code == ENOENT)
  }

  @Test func aFileThatIsLongerThanItsSizeIsReadUpToTheLimit() throws {
    let path = "/proc/self/status"
    #expect(try FileReader(path).sizeBytes == 0)
    let text = try Runtime.disk.read(path, maximumBytes: 1 << 20)
    #expect(text.starts(with: "Name:".utf8) && text.last == 0x0A)
    #expect(throws: DiskError.tooLarge(path: path, maximumBytes: 20)) {
      try Runtime.disk.read(path, maximumBytes: 20)
    }
  }

  @Test func filesAreReadInPieces() throws {
    let folder = try TemporaryDirectory()
    let file = try FileReader(folder.write("file", [1, 2, 3, 4, 5]))
    #expect(file.sizeBytes == 5)
    #expect(try file.next(3) == [1, 2, 3])
    #expect(try file.next(3) == [4, 5])
    #expect(try file.next(3) == [])
  }
}
