import Base
import Messages
import RPC
import SiteMessages
import UserCore

/// The earlier series of a patient that show the same as a given one, and their common levels.
package struct PriorsFeature: UserFeature {
  package init() {}

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.listPriors, terms: \.terms) {
      request, call, access in
      let listing = request.listing ?? ListSeriesRequest()
      guard !access.isPseudonymised, !listing.isAboutFiles else {
        throw RPCError(
          .permissionDenied,
          "priors need the role reader: pseudonymised cases do not say who is the same person")
      }
      let hooks = try Self.hooks(levelsAgainst: request.levelsAgainst)
      try await call.send(SeriesListing.run(listing, access, hooks) { try await call.send($0) })
    }
  }

  /// Returns hooks that give each series its level against another one, or else its priors.
  private static func hooks(levelsAgainst id: [UInt8]) throws(RPCError) -> SeriesListing.Hooks {
    guard id.isEmpty || Subject(id)?.level == .series else {
      throw RPCError(.invalidArgument, "levels need the id of a series")
    }
    var kept: PriorFinder?
    var hooks = SeriesListing.Hooks()
    hooks.complete = { series in
      let finder = kept ?? PriorFinder(series.view)
      kept = finder
      var entry = series.entry
      if let other = SeriesID(id) {
        entry.level = try await finder.level(of: entry, number: series.number, against: other)
      } else {
        entry.priors = try await finder.choice(for: entry, number: series.number)
      }
      return entry
    }
    return hooks
  }

  /// Returns for each series the catalogue's numbers of its priors, the best one first. It is
  /// fastest if the series of a patient follow each other.
  package static func priors(of series: [SeriesID], in view: CatalogueView) async -> [[UInt32]] {
    let finder = PriorFinder(view)
    var all: [[UInt32]] = []
    for id in series where !Task.isCancelled {
      all.append((try? await finder.numbers(ofPriorsOf: id)) ?? [])
    }
    return all
  }
}

extension ListPriorsRequest {
  fileprivate var terms: AccessTerms { listing?.terms ?? AccessTerms() }
}
