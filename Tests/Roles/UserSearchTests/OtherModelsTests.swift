import Base
import ImagePipeline
import ImageTestSupport
import Messages
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

/// A user whose models differ from those of the owners, with a real master.
@Suite(.calls) struct OtherModelsTests {
  @Test(arguments: ["radiology-1", "new"])
  func searchesAndStatusCountTheFilesOfAnotherModel(codeSpace: String) async throws {
    let fixture = try UserFixture()
    let query = TestImages.png(0)
    func expectReports(of count: UInt64) async throws {
      for byCode in [false, true] {
        #expect(
          try await fixture.search(query) { $0.byCode = byCode }.summary.filesToRecode == count)
      }
      let status = try await fixture.client.unary(
        ImageUserMethods.userStatus, Empty(), fixture.options)
      #expect(status.filesToRecode == count)
    }
    try await fixture.store(query)
    try await expectReports(of: 0)

    let other = try TestImages.model(seed: 8, codeSpace: codeSpace)
    let id = try await fixture.store(TestImages.png(1), model: other)
    try await fixture.store(TestImages.png(2), model: other)
    try await expectReports(of: 2)
    #expect(try await fixture.search(query).results.count == 3)
    let byCode = try await fixture.search(query) { $0.byCode = true }.results
    #expect(byCode.count == (codeSpace == "new" ? 1 : 3))

    try await fixture.remove(id)
    try await expectReports(of: 1)
    await fixture.stop()
  }
}
