(* Every decision of Executable.v is a decision of CommitRule.v. So any two replicas commit the same leaders, with the
   same extents and in the same order: see [replicas_agree] at the end. *)
Require Import Arith Bool Lia List.
Require Import CommitRule Executable.
Import ListNotations.

Section Agreement.
Context {E : epoch}.

(* The blocks that any correct replica ever inserts into its DAG. *)
Variable blocks : list block.

Record hypotheses : Prop := {
  has_leaders : leaders_per_round <> 0;
  (* In each round, any two quorums share an author that has at most one block. *)
  quorums_intersect : forall r p q, In p quorums -> In q quorums ->
    exists a, In a p /\ In a q /\ length (filter (in_slot r a) blocks) <= 1;
  parents_are_quorum : forall b, In b blocks -> 1 < round_of b -> is_quorum (at_round (round_of b - 1) (parents b)) = true;
  parents_exist : forall b, In b blocks -> incl (parents b) blocks
}.

(* A replica inserts a block after its parents. *)
Inductive is_dag : list block -> Prop :=
| empty : is_dag []
| insert b dag : In b blocks -> incl (parents b) dag -> is_dag dag -> is_dag (b :: dag).

Hypothesis holds : hypotheses.

Local Instance concrete : model block := {
  accepted b := In b blocks;
  who := author;
  round := round_of;
  parent b p := In p (parents b);
  quorum A := exists q, In q quorums /\ forall a, In a q -> A a;
  slot_round := leader_round;
  vote := vote_round;
  support v s := option_map fst (ballot_of s v);
  timely v s := match ballot_of s v with Some (_, links) => is_kernel links = true | None => False end
}.

(** * Sets and quorums *)

Lemma member_spec b l : member b l = true <-> In b l.
Proof. unfold member. destruct in_dec; intuition discriminate. Qed.

Lemma at_round_spec r l b : In b (at_round r l) <-> In b l /\ round_of b = r.
Proof. unfold at_round. now rewrite filter_In, Nat.eqb_eq. Qed.

Lemma in_slot_spec r a b : in_slot r a b = true <-> author b = a /\ round_of b = r.
Proof. unfold in_slot. rewrite <- !Nat.eqb_eq. apply andb_true_iff. Qed.

Lemma quorum_sound l r (P : block -> Prop) :
  is_quorum l = true -> (forall b, In b l -> (In b blocks /\ round_of b = r) /\ P b) -> Q r P.
Proof.
  intros (q & ? & all)%existsb_exists each. rewrite forallb_forall in all. exists q. split; [auto|].
  intros a (b & ? & ?%Nat.eqb_eq)%all%existsb_exists. exists b. split; [|apply each]; assumption.
Qed.

Lemma quorum_complete l r P : Q r P -> (forall b, round_of b = r -> P b -> In b l) -> is_quorum l = true.
Proof.
  intros (q & ? & all) each. apply existsb_exists. exists q. split; [auto|]. apply forallb_forall.
  intros a (b & ? & [] & ?)%all. apply existsb_exists. exists b. rewrite Nat.eqb_eq. auto.
Qed.

(** * Votes *)

Lemma merge_selects (P : block -> Prop) : let good (x : ballot) := forall l, option_map fst x = Some l -> P l in
  forall ballots own, Forall good ballots -> good own -> good (fold_left merge ballots own).
Proof.
  intros good ballots own all. revert own. induction all as [|x ? ? _ IH]; intros own ?; [assumption|].
  apply IH. destruct own as [[]|], x as [[]|]; assumption.
Qed.

Lemma supported_spec depth r a : forall v l,
  option_map fst (supported depth r a v) = Some l -> past v l /\ in_slot r a l = true.
Proof.
  induction depth as [|depth IH]; [discriminate|]. intro v. cbn [supported]. apply merge_selects.
  - apply Forall_forall. intros x (p & <- & ?)%in_map_iff l []%IH. split; [apply past_more with p|]; assumption.
  - destruct find eqn:found; [|discriminate]. intros l [= <-]. apply find_some in found as [].
    split; [apply past_one|]; assumption.
Qed.

Lemma supports_spec s l v : supports s l v = true <-> votes s l v.
Proof.
  unfold supports, votes. cbn [support concrete]. destruct ballot_of as [[]|]; [|easy].
  rewrite member_spec. cbn. intuition congruence.
Qed.

Lemma finds_timely_spec s l v : finds_timely s l v = true <-> votes_timely s l v.
Proof.
  unfold votes_timely. rewrite <- supports_spec. unfold finds_timely, supports. cbn [timely concrete].
  destruct ballot_of as [[]|]; [apply andb_true_iff|easy].
Qed.

(** * The hypotheses of CommitRule.v *)

Lemma past_closed l : (forall b, In b l -> incl (parents b) l) -> forall a c, past a c -> In a l -> In c l.
Proof. unfold incl. induction 2; eauto. Qed.

Lemma intersection r A B : quorum A -> quorum B -> exists a, A a /\ B a /\ no_twins r a.
Proof.
  intros (p & in_p & ?) (q & in_q & ?). destruct (quorums_intersect holds r p q in_p in_q) as (a & ? & ? & few).
  exists a. repeat split; auto. intros x y [] [] ? ?.
  assert (both : In x (filter (in_slot r a) blocks) /\ In y (filter (in_slot r a) blocks))
    by now rewrite !filter_In, !in_slot_spec.
  destruct filter as [|? []]; cbn in few, both; [tauto|intuition congruence|lia].
Qed.

Lemma parent_quorum b r : accepted b -> round b = S r -> 0 < r -> Q r (parent b).
Proof.
  intros known e ?. cbn in e. apply (quorum_sound _ _ _ (parents_are_quorum holds b known ltac:(lia))).
  intros p []%at_round_spec. repeat split; [now apply (parents_exist holds b)|lia|assumption].
Qed.

Lemma support_in_slot v s l : accepted v -> support v s = Some l -> accepted l /\ round l = slot_round s.
Proof.
  intros ? (? & []%in_slot_spec)%supported_spec. split; [apply (past_closed _ (parents_exist holds) v)|]; assumption.
Qed.

(** * One replica *)

Lemma dag_accepted dag : is_dag dag -> forall b, In b dag -> In b blocks.
Proof. induction 1; intros ? []; subst; auto. Qed.

Lemma dag_closed dag : is_dag dag -> forall b, In b dag -> incl (parents b) dag.
Proof. induction 1; intros ? []; subst; auto using incl_tl. Qed.

Lemma past_step b c : past b c <-> In c (parents b) \/ exists p, In p (parents b) /\ past p c.
Proof.
  split; [destruct 1; cbn in *; eauto|]. intros [|(p & ? & ?)]; [now apply past_one|now apply past_more with p].
Qed.

Lemma ancestors_spec dag c : is_dag dag -> forall found,
  In c (ancestors dag found) <-> In c found \/ exists b, In b found /\ In b dag /\ past b c.
Proof.
  clear holds. induction 1 as [|b dag _ older _ IH]; intro found; cbn [ancestors In]; [firstorder|].
  rewrite IH. destruct in_dec; [setoid_rewrite in_app_iff|]; split.
  - intros [[]|(p & [] & ? & ?)]; eauto 7; right; exists b; rewrite past_step; eauto 7.
  - intros [|(p & ? & [<-|] & above)]; eauto 7. apply past_step in above as [|(p & ? & ?)]; eauto 7.
  - intros [|(p & ? & ? & ?)]; eauto 7.
  - intros [|(p & ? & [<-|] & ?)]; eauto 7. contradiction.
Qed.

Section Replica.
Variable dag : list block.
Hypothesis valid : is_dag dag.

Lemma history_spec a c : In a dag -> In c (ancestors dag (parents a)) <-> past a c.
Proof.
  intros closed%(dag_closed _ valid). rewrite (ancestors_spec _ _ valid), past_step.
  split; [intros [|(? & ? & ? & ?)]|intros [|(? & ? & ?)]]; eauto 6.
Qed.

Lemma voters_sound s p (P : block -> Prop) :
  is_quorum (voters dag s p) = true -> (forall v, p v = true -> P v) -> Q (vote s) P.
Proof.
  intros q ?. apply (quorum_sound _ _ _ q). intros v ([]%at_round_spec & ?)%filter_In. eauto using dag_accepted.
Qed.

Section Certificates.
Context {p : block -> bool} {P : block -> Prop} (reflects : forall v, p v = true <-> P v).

Lemma certificates_spec s c :
  In c (certificates dag s p) <-> (In c dag /\ round_of c = S (vote_round s)) /\ certifies s P c.
Proof.
  unfold certificates, voters. rewrite filter_In, at_round_spec. split; intros ((known & ?) & q); split; auto.
  - apply (quorum_sound _ _ _ q). intro v. rewrite filter_In, member_spec, filter_In, at_round_spec, reflects.
    intros (? & [] & ?). eauto using dag_accepted.
  - apply (quorum_complete _ _ _ q). intros v ? []. rewrite filter_In, member_spec, filter_In, at_round_spec, reflects.
    pose proof (dag_closed _ valid _ known). auto.
Qed.

Lemma direct_sound s : is_quorum (certificates dag s p) = true -> direct s P.
Proof. intro q. apply (quorum_sound _ _ _ q). intros c ([] & ?)%certificates_spec. eauto using dag_accepted. Qed.

Lemma under_spec s a : In a dag -> certified_in dag (ancestors dag (parents a)) s p = true <-> under a s P.
Proof.
  intro known. unfold certified_in. rewrite existsb_exists.
  split; intros (c & found); exists c; revert found; rewrite certificates_spec, member_spec, (history_spec _ _ known).
  - intros (([] & ?) & ?). auto.
  - intros (above & ? & ?). pose proof (past_closed _ (dag_closed _ valid) _ _ above known). auto.
Qed.
End Certificates.

Definition sound s d :=
  match d with
  | Undecided => True
  | Skip => decided s None
  | Commit l e =>
      In l dag /\ decided s (Some l) /\ match e with Open => True | Whole => whole s l | Arrived => arrived s l end
  end.

Fixpoint all_sound s decisions := match decisions with [] => True | d :: rest => sound s d /\ all_sound (S s) rest end.

Lemma decide_directly_sound s : sound s (decide_directly dag s).
Proof.
  unfold decide_directly. destruct is_quorum eqn:against.
  - apply direct_skip, (voters_sound _ _ _ against). intro v. unfold abstains. cbn. now destruct ballot_of.
  - clear against. destruct find as [l|] eqn:found; [|exact I]. apply find_some in found as ([]%filter_In & q).
    repeat split; [assumption|apply direct_commit, (direct_sound (supports_spec s l)), q|].
    unfold direct_extent. destruct (is_quorum (certificates _ _ (finds_timely _ _))) eqn:on_time.
    + left. apply (direct_sound (finds_timely_spec s l)), on_time.
    + destruct (is_quorum (voters _ _ _)) eqn:late; [|exact I]. left. apply (voters_sound _ _ _ late).
      intro v. now rewrite <- finds_timely_spec, negb_true_iff, not_true_iff_false.
Qed.

Lemma certified_is_candidate s a l : In a dag -> under a s (votes s l) -> In l (candidates dag s).
Proof.
  intros ? (c & ? & _ & q). destruct (meet intersection _ _ _ q q) as (v & _ & (?%past_one & []%supported_spec) & _).
  pose proof (past_closed _ (dag_closed _ valid)). apply filter_In. eauto 6.
Qed.

Lemma under_anchor_sound s a : In a dag -> anchor s a -> sound s (under_anchor dag s a).
Proof.
  intros known is_anchor. pose proof is_anchor as (t & above & at_t & before).
  pose proof (fun d => indirect s t a d above at_t before) as rule.
  unfold under_anchor. destruct find as [l|] eqn:found.
  - apply find_some in found as ([]%filter_In & q). apply (under_spec (supports_spec s l) s a known) in q.
    repeat split; [assumption|now apply rule|]. pose proof (under_spec (finds_timely_spec s l) s a known) as spec.
    destruct certified_in; right; exists a; now rewrite <- spec.
  - apply rule. intros l q. pose proof (find_none _ _ found l (certified_is_candidate _ _ _ known q)) as none.
    apply (under_spec (supports_spec s l) s a known) in q. cbv beta in none. congruence.
Qed.

Lemma find_anchor_sound s a later : forall t, all_sound t later -> find_anchor s t later = Some a ->
  (forall u, u < t -> may_anchor s u -> decided u None) -> In a dag /\ anchor s a.
Proof.
  induction later as [|d rest IH]; [discriminate|]. intros t (first & others) found before. cbn [find_anchor] in found.
  assert (next : (may_anchor s t -> decided t None) -> forall u, u < S t -> may_anchor s u -> decided u None).
  { intros ? u ?. destruct (Nat.eq_dec u t) as [->|]; [assumption|apply before; lia]. }
  destruct (Nat.ltb_spec0 (S (vote_round s)) (leader_round t)); [destruct d; [discriminate| |]|].
  - apply (IH _ others found), next. auto.
  - injection found as ->. destruct first as (? & ? & _). split; [|exists t]; auto.
  - apply (IH _ others found), next. contradiction.
Qed.

Theorem decide_sound count : forall s, all_sound s (decide dag s count).
Proof.
  induction count as [|count IH]; intro s; [exact I|]. split; [|apply IH].
  unfold decide_slot. destruct is_final; [|destruct find_anchor as [a|] eqn:found]; try apply decide_directly_sound.
  destruct (find_anchor_sound _ _ _ _ (IH _) found); [|now apply under_anchor_sound].
  intros u ? above. pose proof (Nat.div_le_mono u s _ (has_leaders holds)).
  cbv [may_anchor vote slot_round concrete vote_round leader_round] in above. lia.
Qed.
End Replica.

(** * Two replicas *)

Lemma final_decisions_agree one other s d e :
  sound one s d -> sound other s e -> is_final d = true -> is_final e = true -> d = e.
Proof.
  pose proof (agreement intersection parent_quorum support_in_slot s) as agree.
  pose proof (extent_agreement intersection parent_quorum support_in_slot s) as extents.
  destruct d as [| |l x], e as [| |m y]; try easy.
  - intros p (_ & q & _). discriminate (agree _ p _ q).
  - intros (_ & p & _) q. discriminate (agree _ p _ q).
  - intros (_ & p & ?) (_ & q & ?). injection (agree _ p _ q) as <-. destruct x, y; try easy; now destruct (extents l).
Qed.

(* One list is a prefix of the other. *)
Definition consistent (x y : list decision) := exists rest, y = x ++ rest \/ x = y ++ rest.

Lemma sound_is_consistent one other x : forall s y,
  all_sound one s x -> all_sound other s y -> consistent (committed x) (committed y).
Proof.
  assert (stops : forall d rest, is_final d = false -> committed (d :: rest) = []) by now intros [| |? []].
  assert (forall z, consistent [] z) by (intro z; exists z; auto).
  assert (forall z, consistent z []) by (intro z; exists z; auto).
  induction x as [|d x IH]; intros s [|e y]; auto. intros (p & ps) (q & qs).
  destruct (is_final d) eqn:final_d; [|now rewrite (stops d)]. destruct (is_final e) eqn:final_e; [|now rewrite (stops e)].
  destruct (final_decisions_agree _ _ _ _ _ p q final_d final_e), (IH _ _ ps qs) as (rest & prefix).
  exists rest. destruct d as [| |? []]; try easy; cbn; destruct prefix as [<-| <-]; auto.
Qed.

Theorem replicas_agree one other first m n : is_dag one -> is_dag other ->
  consistent (committed (decide one first m)) (committed (decide other first n)).
Proof. intros. apply (sound_is_consistent one other _ first); now apply decide_sound. Qed.
End Agreement.
