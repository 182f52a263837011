import Base
import HTTP
import Messages
import TestScheduling
import Testing

@testable import WebServer

@Suite(.calls) struct PictureTests {
  private let packing = [
    "accept": "\(PackedSamples.planesType), application/octet-stream",
    "accept-encoding": "gzip, zstd",
  ]

  private func streamed(_ response: HTTPResponse) async throws -> [UInt8] {
    guard case .stream(_, let produce) = response.body else { return response.bytes }
    let bytes = Locked<[UInt8]>([])
    try await produce { piece in bytes.withLock { $0 += piece } }
    return bytes.withLock { $0 }
  }

  @Test func samplesAreCompressedOnlyForAClientThatCanUnpackThem() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    func values(_ fields: [String: String]) async throws -> (encoding: String?, size: Int) {
      let id = FileID(marking: sha256([1])).bytes.hex
      let answer = await site.ask("GET /api/files/\(id)/values", session.merging(fields) { $1 })
      return (answer.fields["Content-Encoding"], try await streamed(answer).count)
    }
    let ramp = (0..<8192).flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] }
    site.daemons.state.withLock { $0.samples = ramp }
    let packed = try await values(packing)
    #expect(packed.encoding == "zstd" && packed.size < 200)
    for change in [["accept": "*/*"], ["accept-encoding": "gzip, zstd;q=0"]] {
      #expect(try await values(packing.merging(change) { $1 }) == (nil, ramp.count))
    }
    let noise = (0..<256).flatMap { sha256([UInt8($0)]) }
    site.daemons.state.withLock { $0.samples = noise }
    #expect(try await values(packing) == (nil, noise.count))
    await site.stop()
  }

  @Test func severalFilesTakeOneCallAndTheAnswerEndsBeforeAMissingOne() async throws {
    let site = try WebFixture()
    let session = try await site.logIn(by: site.link())
    let ids = (0..<4).map { FileID(marking: sha256([$0])).bytes }
    site.daemons.state.withLock { for id in ids.prefix(3) { $0.files[id] = Array(id.hex.utf8) } }
    func ask(_ places: [Int]) async -> HTTPResponse {
      let query = places.map { "id=\(ids[$0].hex)" }.joined(separator: "&")
      return await site.ask("GET /api/files?\(query)", session)
    }
    func body(_ places: Int...) -> [UInt8] {
      places.flatMap { "{\"id\":\"\(ids[$0].hex)\",\"bytes\":32}\n\(ids[$0].hex)".utf8 }
    }
    #expect(try await streamed(ask([2, 0, 1])) == body(2, 0, 1))
    #expect(site.daemons.state.withLock { $0.fileCalls } == 1)
    #expect(try await streamed(ask([0, 3, 1])) == body(0))
    #expect(await ask([3, 1]).status == 404)
    for count in [0, 101] { #expect(await ask(Array(repeating: 0, count: count)).status == 400) }
    await site.stop()
  }
}
