import Base
import Glibc
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct ExclusiveRenameTests {
  /// Tests each way separately, because a file system may support only one.
  @Test(arguments: ExclusiveRename.allCases) func aNameIsTakenOnce(by way: ExclusiveRename) throws {
    let folder = try TemporaryDirectory()
    let path = folder.path("name")
    let first = try folder.write("first", [1])
    let second = try folder.write("second", [2])
    #expect(ExclusiveRename.claim(path, for: first, by: [way]) == 0)
    #expect(ExclusiveRename.claim(path, for: second, by: [way]) == EEXIST)
    #expect(try folder.read("name") == [1])
    #expect(access(first, F_OK) != 0)
    #expect(try folder.read("second") == [2])
  }

  @Test func aFailureCreatesNoFile() throws {
    let folder = try TemporaryDirectory()
    #expect(ExclusiveRename.claim(folder.path("name"), for: folder.path("none")) == ENOENT)
    #expect(access(folder.path("name"), F_OK) != 0)
  }
}
