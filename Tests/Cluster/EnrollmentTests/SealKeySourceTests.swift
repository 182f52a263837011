import Base
import Keys
import TestScheduling
import Testing

@Suite(.calls) struct SealKeySourceTests {
  private func read(_ script: String, seconds: Double = 200) async throws -> SecretBytes {
    try await blocking {
      try SealKeySource.command(["/bin/sh", "-c", script]).read(timeout: .seconds(seconds))
    }
  }

  @Test func aCommandPrintsTheKeyInPieces() async throws {
    let key = try await read("printf %016d 0; sleep 0.05; printf %016d 0 >/dev/stdout")
    #expect(key == SecretBytes(Array(repeating: UInt8(ascii: "0"), count: 32)))
  }

  @Test(arguments: [
    ("printf %031d 4711", "32 raw bytes"), ("yes 4711", "more than 32 bytes"),
    ("printf %032d 4711; echo 4711 >&2; exit 3", "exited with 3"),
    ("printf %032d 4711; sleep 1000", "did not end"),
  ])
  func aFailingCommandGivesAnErrorWithoutItsOutput(script: String, reason: String) async {
    let error = await #expect(throws: SealKeyError.self) {
      try await read(script, seconds: reason == "did not end" ? 0.1 : 200)
    }
    #expect(error?.description.contains(reason) == true)
    #expect(error?.description.contains("4711") == false)
  }
}
