import Base
import TestScheduling
import Testing

@testable import Monitoring

@Suite(.calls) struct MetricsPageTests {
  @Test func samplesOfOneNameAreOneFamily() {
    var page = MetricsPage()
    page.gauge("b_bytes", "Size.", 1.5, [("disk", "a")])
    page.counter("a_total", "Calls.", UInt64(1) << 52)
    page.gauge("b_bytes", "Size.", -.infinity, [("disk", "b"), ("host", "c")])
    page.flag("c", "Good.", true)
    #expect(
      page.text == """
        # HELP a_total Calls.
        # TYPE a_total counter
        a_total 4503599627370496
        # HELP b_bytes Size.
        # TYPE b_bytes gauge
        b_bytes{disk="a"} 1.5
        b_bytes{disk="b",host="c"} -Inf
        # HELP c Good.
        # TYPE c gauge
        c 1

        """)
  }

  @Test func specialCharactersAreEscaped() {
    var page = MetricsPage()
    page.gauge("a", "A \\ and\na \"line\".", .nan, [("b", "\"\\\n")])
    #expect(
      page.text == #"""
        # HELP a A \\ and\na "line".
        # TYPE a gauge
        a{b="\"\\\n"} NaN

        """#)
  }

  @Test func aTimeThatNeverWasIsLeftOut() {
    var page = MetricsPage()
    page.time("a_seconds", "", milliseconds: 0)
    #expect(page.text.isEmpty)
    page.time("a_seconds", "", milliseconds: 1500)
    #expect(page.text == "# TYPE a_seconds gauge\na_seconds 1.5\n")
  }

  @Test func histogramsAreCumulative() {
    var histogram = DurationHistogram()
    for nanoseconds: UInt64 in [1, 64_000, 64_001, 3_600_000_000_000] {
      histogram.record(nanoseconds: nanoseconds)
    }
    var page = MetricsPage()
    page.histogram("a_seconds", "Time.", histogram, [("b", "c")])
    let lines = page.text.split(separator: "\n")
    #expect(lines.count == 2 + DurationHistogram.bounds.count + 3)
    #expect(lines[2] == #"a_seconds_bucket{b="c",le="6.4e-05"} 2"#)
    #expect(lines[3] == #"a_seconds_bucket{b="c",le="0.000256"} 3"#)
    #expect(
      lines.suffix(3) == [
        #"a_seconds_bucket{b="c",le="+Inf"} 4"#, #"a_seconds_sum{b="c"} 3600.000128002"#,
        #"a_seconds_count{b="c"} 4"#,
      ])
  }

  @Test func theProcessShowsItsMemoryAndDescriptors() {
    var page = MetricsPage()
    ProcessMetrics().collect(into: &page)
    for name in [
      "process_start_time_seconds", "process_cpu_seconds_total", "process_resident_memory_bytes",
      "process_open_fds", "process_max_fds",
    ] {
      #expect(page.text.contains("\n\(name) "), "\(name)")
    }
  }
}
