"""`fedjob run` and the timeline tell each event once."""

from fedjob._results.description import timeline
from fedjob._results.progress import notices
from fedjob_operator._api.status import JobWarning
from fedjob_operator._api.status_models import CommittedModel, Divergence, Recovery
from fedjob_operator._api.status_rounds import RecentRound
from tests.support.builders import a_job, at, chain_digest

JOB = a_job().rounds(9).committed(5)


def test_a_return_to_the_best_model_is_announced_once_and_stays_in_the_timeline():
    recovery = Recovery(round=6, base=CommittedModel(round=2, digest=chain_digest(2)))
    row = RecentRound(number=5, digest=chain_digest(5), committed_at=at(50))
    job = JOB.with_status(divergence=Divergence(recovery=recovery), recent_rounds=(row,)).build()
    text = "the training has diverged, so round 6 starts from the model of round 2,"
    text += " with 0.5 times the learning rate"
    assert notices(job, JOB.build().status) == [f"warning: {text}"]
    assert notices(job, job.status) == []
    assert timeline(job, [], [])[-1].text == text


def test_a_client_that_never_counts_is_named_again_only_with_another():
    def warned(names):
        return JOB.with_status(warnings=(JobWarning(reason="RarelyCounted", round=6, message=names),)).build()

    before = warned("client 3 (0 of 6 rounds)").status
    assert notices(warned("client 3 (0 of 7 rounds)"), before) == []
    assert notices(warned("client 3 (0 of 7 rounds), client 1 (0 of 6 rounds)"), before)
