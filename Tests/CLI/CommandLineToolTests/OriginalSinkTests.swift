import Base
import Foundation
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient
@testable import Terminal

/// Originals that `get` and `query` write.
@Suite(.computes) struct OriginalSinkTests {
  @Test func otherUsersCannotReadImages() throws {
    let folder = try TemporaryDirectory()
    let out = "\(folder.path)/similar/case"
    try OutputPaths.makeImageFolder(out)
    let sink = try OriginalSink(
      .file("\(out)/a.dcm", replacing: false), metadata: FileMetadata(),
      fileID: FileID(marking: sha256([])))
    try sink.append([1, 2])
    try sink.finish()
    try Runtime.disk.write([3], to: "\(out)/montage.png")
    for path in ["\(folder.path)/similar", out] { #expect(permissions(of: path) == 0o700) }
    for name in ["a.dcm", "montage.png"] { #expect(permissions(of: "\(out)/\(name)") == 0o600) }
  }

  /// 'sfmedir get ID -o - | head' ends like 'cat FILE | head'.
  @Test func closedPipesEndTheCommand() async {
    await #expect(processExitsWith: .exitCode(141)) {
      signal(SIGPIPE, SIG_IGN)
      var ends: [Int32] = [-1, -1]
      guard pipe(&ends) == 0, dup2(ends[1], STDOUT_FILENO) == STDOUT_FILENO else { return }
      for end in ends { close(end) }
      let sink = try OriginalSink(
        .standardOutput, metadata: FileMetadata(), fileID: FileID(marking: sha256([])))
      try sink.append([1, 2, 3])
    }
  }
}
