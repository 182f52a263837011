import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct AtomicFileTests {
  private func names(_ folder: TemporaryDirectory) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted()
  }

  private func mode(_ path: String) -> mode_t {
    var status = stat()
    return stat(path, &status) == 0 ? status.st_mode & 0o777 : 0
  }

  @Test func aFileHasItsNameOnlyWhenItIsComplete() throws {
    let folder = try TemporaryDirectory()
    let path = try folder.write("f", [1])
    do {
      let file = try AtomicFile(path)
      try file.write([2, 3])
      #expect(try folder.read("f") == [1])
      #expect(try names(folder).count == 2)
      withExtendedLifetime(file) {}
    }
    #expect(try names(folder) == ["f"])
    let file = try AtomicFile(path)
    try file.write([2, 3])
    try file.write([4])
    try file.commit()
    #expect(try folder.read("f") == [2, 3, 4])
    #expect(try names(folder) == ["f"])
  }

  /// Changing them later would let others open the file before.
  @Test func theTemporaryFileHasTheFinalPermissions() throws {
    let folder = try TemporaryDirectory()
    let file = try AtomicFile(folder.path("f"))
    let temporary = try #require(try names(folder).first)
    #expect(mode(folder.path(temporary)) == 0o600)
    try file.commit()
    #expect(mode(folder.path("f")) == 0o600)
  }

  @Test func errorsNameTheFinalPath() throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("none/f")
    #expect(throws: DiskError(.create, path, code: ENOENT)) { try AtomicFile(path) }
    let taken = try folder.write("f", [1])
    #expect(throws: DiskError.exists(path: taken)) {
      try AtomicFile(taken).commit(replacing: false)
    }
    #expect(try names(folder) == ["f"])
  }

  @Test func filesThatACrashLeftAreRemoved() throws {
    let folder = try TemporaryDirectory()
    try folder.write(".sfmedir-0011223344556677.part", [1])
    try folder.write("f", [1])
    try AtomicFile.removeTemporaryFiles(in: folder.path)
    #expect(try names(folder) == ["f"])
  }
}
