import TestScheduling
import Testing

@Suite(.computes) struct FormatTests {
  @Test func theFuzzerStartsFromValidInputs() throws {
    let formats = try FormatFuzz()
    for seed in formats.seeds {
      #expect(formats.accepts(seed), "format \(seed[0])")
      #expect(!formats.accepts([seed[0], 0xFF]), "format \(seed[0])")
    }
  }
}
