import TestScheduling
import Testing

@testable import Benchmarks

@Suite(.computes) struct EndToEndFiguresTests {
  @Test func resultsHaveStableKeys() {
    var figures = EndToEndFigures()
    figures.images = 10
    figures.bytes = 1000
    figures.uploadSeconds = 2
    figures.storedBytes = 2500
    figures.results = 100
    for milliseconds in 1...100 {
      figures.queryTimes.record(UInt64(milliseconds) * 1000)
      figures.firstResultTimes.record(500)
    }
    let line = figures.line
    #expect(
      Array(line.keys.prefix(5)) == [
        "upload_images_per_second", "cpu_ms_per_image", "query_ms_p50", "query_ms_p99",
        "first_result_ms_p50",
      ])
    for key in ["images", "bytes", "slaves", "sharing", "build", "date", "machine"] {
      #expect(line[key] != nil, "\(key)")
    }
    #expect(line["upload_images_per_second"] == .number(5))
    #expect(line["stored_bytes_per_byte"] == .number(2.5))
    #expect(line["first_result_ms_p50"] == .number(0.5))
    guard case .number(let median)? = line["query_ms_p50"],
      case .number(let tail)? = line["query_ms_p99"]
    else { return #expect(Bool(false), "no quantiles") }
    #expect(abs(median - 50) < 0.1)
    #expect(abs(tail - 99) < 0.2)
  }
}
